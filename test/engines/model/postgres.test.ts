import type { Engine } from 'holdfast'
import { postgres } from 'holdfast/postgres'
import type { ContractEnvironment } from 'holdfast/testing'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { forgetLocks, type RunningPostgres, startPostgres } from '../../support/servers/postgres.ts'
import { postgresWorlds } from '../contract/postgres-world.ts'
import { engineModel } from './model.ts'

const RUNS = Number(process.env['HOLDFAST_MODEL_RUNS'] ?? 60)

/** Far longer than any history takes, so that only a simulated pause expires an entry. */
const SHORT_MS = 60_000

/** Simulates the passage of time by moving every stored timestamp back. */
const AGE = ['lock', 'holder', 'waiter'].map((table) => {
  const moments = ['ends_us', ...(table === 'waiter' ? [] : ['granted_us'])]
  if (table === 'lock') moments.push('quiet_us')
  const moved = moments.map(
    (name) => `${name} = CASE ${name} WHEN 9007199254740991 THEN ${name} ELSE ${name} - $1 END`,
  )
  return `UPDATE holdfast.${table} SET ${moved.join(', ')}`
})
AGE.push('UPDATE holdfast.record SET expires_us = expires_us - $1')

describe('the PostgreSQL engine', { tags: ['postgresql'] }, () => {
  let server: RunningPostgres
  let pool: pg.Pool
  beforeAll(async () => {
    server = await startPostgres()
    pool = new pg.Pool({ connectionString: server.url })
    // Install the schema, so that a pause has tables to update.
    const engine = postgres(pool)
    await engine.inspect('any')
    await engine.close()
  })
  afterAll(async () => {
    await pool.end()
    await server[Symbol.asyncDispose]()
  })

  it(
    'matches the reference queue on random histories, and leaves no state behind',
    async () => {
      const worlds = postgresWorlds(server.url)
      const world = await worlds.start()
      const engines: Engine[] = []
      const start = async (): Promise<ContractEnvironment> => {
        let next = 0
        return {
          ...world,
          async engine() {
            const at = next++
            engines[at] ??= await world.engine()
            return engines[at]
          },
          async advance(ms) {
            for (const text of AGE) await pool.query(text, [ms * 1000])
          },
          async stop() {
            const { rows } = await pool.query(`SELECT name FROM holdfast.lock
              WHERE taken > 0 OR waiting > 0 UNION ALL SELECT lock FROM holdfast.holder
              UNION ALL SELECT lock FROM holdfast.waiter`)
            await forgetLocks(pool)
            if (rows.length > 0) throw new Error(`a history left ${JSON.stringify(rows)}`)
          },
        }
      }
      try {
        const { steps, inconclusive } = await engineModel({
          name: 'postgres',
          start,
          kinds: ['mutex', 'semaphore', 'read-write', 'election'],
          runs: RUNS,
          file: 'test/engines/model/postgres.test.ts',
          shortMs: SHORT_MS,
        })
        expect(inconclusive).toBe(0)
        expect(steps).toBeGreaterThan(RUNS * 5)
      } finally {
        await world.stop()
        await worlds.end()
      }
    },
    60_000 + RUNS * 2000,
  )
})
