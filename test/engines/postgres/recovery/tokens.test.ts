// @module-tag postgresql
// @module-tag releases
import type { Engine } from 'holdfast'
import { postgresSchema } from 'holdfast/postgres'
import { describe, expect, it } from 'vitest'
import { acquire, queueEntry } from '../../../../src/testing/contract/steps.ts'
import { randomFrom, seed } from '../../../support/random.ts'
import { itRepeats } from '../../../support/repeats.ts'
import { startPostgres } from '../../../support/servers/postgres.ts'
import { databases, releasedSchema } from '../databases.ts'
import { openOlder } from '../older-process.ts'
import { crash, nowUs, openEngine, skipServerPause, sql } from './helpers.ts'

const CRASH = 'TRUNCATE holdfast.state, holdfast.lock, holdfast.holder, holdfast.waiter'

/** Returns a function that takes a few tokens, and expects each to exceed all earlier ones. */
function tokenChecker(): (url: string, engine?: Engine) => Promise<number> {
  let last = 0
  return async (url, engine = openEngine(url)) => {
    await engine.whenConnected?.()
    await skipServerPause(url)
    for (const entry of [1, 2, 3].map(() => queueEntry('stock'))) {
      const { fence } = await acquire(engine, entry)
      await engine.release(entry)
      expect(fence).toBeGreaterThan(last)
      last = fence
    }
    return last
  }
}

/** Offsets the clock that the lock functions read. */
async function setClock(url: string, offsetS: number): Promise<void> {
  await sql(
    url,
    `CREATE OR REPLACE FUNCTION holdfast.now_1() RETURNS bigint LANGUAGE sql AS
      'SELECT (extract(epoch FROM clock_timestamp()) * 1000000)::bigint + ${offsetS * 1e6}'`,
  )
}

describe('fencing tokens', () => {
  const cluster = databases()

  it('increase if a replica that missed a crash is promoted', async () => {
    const expectRising = tokenChecker()
    await using primary = await startPostgres()
    await expectRising(primary.url)
    await using replica = await startPostgres({ backupOf: primary, signalFile: 'standby.signal' })
    await replica.stop('shutdown')
    await crash(primary)
    await expectRising(primary.url)
    await primary.stop('crash')
    await replica.start()
    await sql(replica.url, 'SELECT pg_promote()')
    await expectRising(replica.url)
  })

  it('never run ahead of the clock, so they increase even if the schema is dropped', async () => {
    const expectRising = tokenChecker()
    const url = (await cluster.database('tokens'))()
    for (const _ of [1, 2, 3, 4, 5]) {
      expect(await expectRising(url)).toBeLessThan(await nowUs(url))
      await sql(url, CRASH)
    }
    await sql(url, 'DROP SCHEMA holdfast CASCADE')
    await expectRising(url)
  })

  itRepeats(
    [1, 0, 5],
    'increase across random crashes and restores, after %s crashes under schema version 4',
    async (crashes) => {
      const random = randomFrom(seed(import.meta.url))
      const expectRising = tokenChecker()
      const [database, app] = [await cluster.database('tokens'), await cluster.user('app')]
      const url = database()
      await sql(
        url,
        `${releasedSchema(4)} GRANT USAGE ON SCHEMA holdfast TO ${app};
        GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA holdfast TO ${app}`,
      )
      const older = (await openOlder(database(app))).engine
      await expectRising(url, older)
      for (let count = 0; count < crashes; count++) {
        await sql(url, CRASH)
        expect(await expectRising(url, older)).toBeGreaterThan(await nowUs(url))
      }
      await sql(url, `CREATE TABLE backup AS SELECT * FROM holdfast.meta; ${postgresSchema()}`)
      let elapsedS = 0
      for (let step = 0; step < 12; step++) {
        await sql(url, `INSERT INTO backup SELECT * FROM holdfast.meta; ${CRASH}`)
        if (random() < 0.5) {
          const offset = Math.floor(random() * (step + 2))
          await sql(
            url,
            `DELETE FROM holdfast.meta;
            INSERT INTO holdfast.meta SELECT * FROM backup OFFSET ${offset} LIMIT 1`,
          )
        }
        if (random() < 0.5) elapsedS += Math.floor(random() * 150)
        await setClock(url, elapsedS)
        await expectRising(url)
      }
      await sql(url, CRASH)
      await setClock(url, elapsedS + 600)
      expect(await expectRising(url)).toBeLessThan(await nowUs(url))
    },
  )

  it.each([60, 86_400])(
    'increase across crashes after the clock is set back by %i s',
    async (stepS) => {
      const expectRising = tokenChecker()
      const url = (await cluster.database('tokens'))()
      await expectRising(url)
      await setClock(url, -stepS)
      for (const _ of [1, 2, 3]) {
        await sql(url, CRASH)
        await expectRising(url)
      }
    },
  )
})
