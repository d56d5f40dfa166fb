// @module-tag postgresql
import { execFileSync } from 'node:child_process'
import { renameSync, rmSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { postgresSchema } from 'holdfast/postgres'
import { describe, expect, it } from 'vitest'
import type { QueueEntry } from '../../../../src/core/contract/engine.ts'
import {
  acquire,
  queueEntry,
  renew,
  SEMAPHORE_3,
  tryAcquire,
} from '../../../../src/testing/contract/steps.ts'
import { startPostgres } from '../../../support/servers/postgres.ts'
import { until } from '../../../support/until.ts'
import { databases } from '../databases.ts'
import {
  ageUsage,
  HOUR_MS,
  nowUs,
  openEngine,
  pausedFor,
  pauseEndUs,
  rivalOf,
  sql,
  untilTrue,
} from './helpers.ts'

/** Leaves a free lock, which the fast path could grant, and a long lease, which it returns. */
async function useLocks(url: string): Promise<QueueEntry> {
  const engine = openEngine(url)
  const [free, held] = [queueEntry('free'), queueEntry('held', { ttlMs: HOUR_MS })]
  await acquire(engine, held)
  await acquire(engine, free)
  await engine.release(free)
  return held
}

/** The source may have granted locks until now, so the pause must count from the first call. */
async function expectRecognized(url: string, held: QueueEntry): Promise<void> {
  const engine = openEngine(url)
  const firstCallUs = await nowUs(url)
  const guarded = sql(url, `SELECT holdfast.guard_1('held', '${held.identity}', '0')`)
  await expect(guarded).rejects.toMatchObject({ code: 'HF001' })
  expect(await tryAcquire(engine, queueEntry('free'))).toMatchObject(pausedFor('server'))
  expect(await pauseEndUs(url)).toBeGreaterThanOrEqual(firstCallUs + 60e6)
  expect((await engine.recovery?.())?.remainingMs).toBeLessThanOrEqual(60_000)
  expect(await renew(engine, held)).toEqual({ state: 'absent' })
  expect(await tryAcquire(engine, rivalOf(held))).toMatchObject(pausedFor('lock'))
}

describe('recovery on a copy of the database', () => {
  const cluster = databases()

  it('recognizes a TEMPLATE copy, even under the name of the original', async () => {
    const url = await cluster.database('template')
    const held = await useLocks(url())
    await cluster.owner.query(`CREATE DATABASE copied TEMPLATE ${url.databaseName}`)
    await cluster.owner.query(`ALTER DATABASE ${url.databaseName} RENAME TO original`)
    await cluster.owner.query(`ALTER DATABASE copied RENAME TO ${url.databaseName}`)
    await expectRecognized(url(), held)
  })

  it('recognizes a dump, and writes nothing until its restore is complete', async () => {
    const { programs } = cluster.server
    const url = (await cluster.database('dump'))()
    const held = await useLocks(url)
    const input = execFileSync(join(programs, 'pg_dump'), ['-d', url, '-Fc'])
    await sql(url, 'DROP SCHEMA holdfast CASCADE')
    const restore = (section: string) =>
      execFileSync(join(programs, 'pg_restore'), ['-d', url, `--section=${section}`], { input })
    for (const section of ['pre-data', 'data']) {
      restore(section)
      await expect(tryAcquire(openEngine(url), queueEntry('free'))).rejects.toMatchObject({
        transient: true,
        message: expect.stringContaining('restore'),
      })
    }
    restore('post-data')
    await expectRecognized(url, held)
  })

  it('recognizes a base backup and point-in-time recovery, however old', async () => {
    await using source = await startPostgres()
    const held = await useLocks(source.url)
    await ageUsage(source.url)
    await using backup = await startPostgres({ backupOf: source })
    await expectRecognized(backup.url, held)
    await using recovered = await startPostgres({
      backupOf: source,
      signalFile: 'recovery.signal',
      settings: [
        'restore_command=false',
        'recovery_target=immediate',
        'recovery_target_action=promote',
      ],
    })
    await untilTrue(recovered.url, 'NOT pg_is_in_recovery()')
    await expectRecognized(recovered.url, held)
  })

  it('recognizes a file copy of a cleanly stopped server, restored in place', async () => {
    await using server = await startPostgres()
    const { url, data } = server
    await useLocks(url)
    // File times have a resolution of one second.
    const createdMs = statSync(join(data, 'PG_VERSION')).ctimeMs
    await until(() => Date.now() > createdMs + 1100, { what: 'the next second' })
    await server.stop('shutdown')
    execFileSync('cp', ['-a', data, `${data}.copy`])
    await server.start()
    await acquire(openEngine(url), queueEntry('free'))
    await server.stop('shutdown')
    rmSync(data, { recursive: true })
    renameSync(`${data}.copy`, data)
    await server.start()
    expect(await tryAcquire(openEngine(url), queueEntry('free'))).toMatchObject(pausedFor('server'))
  })

  it('pauses after a clean start at another address, but keeps the leases', {
    tags: ['linux'],
  }, async () => {
    await using server = await startPostgres({ settings: ['listen_addresses=127.0.0.1,127.0.0.2'] })
    const mutex = queueEntry('mutex')
    const permit = queueEntry('pool', { shape: SEMAPHORE_3 })
    const leases = [await useLocks(server.url), mutex, permit]
    for (const entry of [mutex, permit]) await acquire(openEngine(server.url), entry)
    await server.stop('shutdown')
    await server.start()
    const url = server.url.replace('127.0.0.1', '127.0.0.2')
    const engine = openEngine(url)
    const endUs = await pauseEndUs(url)
    // The source may have handed the mutex on, so it must not expire during the pause.
    const expiry = await sql(url, "SELECT ends_us FROM holdfast.lock WHERE name = 'mutex'")
    expect(Number(expiry)).toBe(endUs)
    expect(await engine.renew(leases)).toMatchObject(leases.map(() => ({ state: 'held' })))
    const rivals = [queueEntry('free'), queueEntry('new'), rivalOf(permit)]
    for (const rival of rivals) {
      expect(await tryAcquire(engine, rival)).toMatchObject(pausedFor('server'))
    }
    await engine.endRecovery?.()
    for (const rival of rivals) await acquire(engine, rival)
  })

  it('recognizes a logical subscriber that has granted locks of its own', async () => {
    await using blue = await startPostgres({ settings: ['wal_level=logical'], ownIdentifier: true })
    const green = (await cluster.database('green'))()
    await sql(blue.url, `${postgresSchema()} CREATE PUBLICATION everything FOR ALL TABLES`)
    await sql(green, `${postgresSchema()} DELETE FROM holdfast.meta`)
    await sql(green, `CREATE SUBSCRIPTION follow CONNECTION '${blue.url}' PUBLICATION everything`)
    await untilTrue(green, "bool_and(srsubstate IN ('s', 'r')) FROM pg_subscription_rel")
    const [onBlue, onGreen] = [openEngine(blue.url), openEngine(green)]
    const smokeTest = queueEntry('free')
    await acquire(onGreen, smokeTest)
    await onGreen.release(smokeTest)

    const replicateMinimumHold = async (name: string) => {
      await acquire(onBlue, queueEntry(name, { minHoldMs: HOUR_MS }))
      await untilTrue(green, `true FROM holdfast.long_lease WHERE lock = '${name}'`)
    }
    const held = await useLocks(blue.url)
    await replicateMinimumHold('before')
    await expectRecognized(green, held)
    await replicateMinimumHold('during')
    for (const name of ['before', 'during']) {
      expect(await tryAcquire(onGreen, queueEntry(name))).toHaveProperty('occupant')
    }
  })

  it('waits for a synchronous standby, and counts the pause from its promotion', async () => {
    await using primary = await startPostgres({
      settings: ['synchronous_commit=local', 'wal_keep_size=128MB'],
    })
    const engine = openEngine(primary.url)
    await engine.inspect('any')
    await using replica = await startPostgres({ backupOf: primary, signalFile: 'standby.signal' })
    await expect(openEngine(replica.url).inspect('any')).rejects.toThrow(/server is a replica/)
    await sql(primary.url, "ALTER SYSTEM SET synchronous_standby_names = '*'")
    await primary.stop('shutdown')
    await primary.start()
    await engine.inspect('any')
    for (const entry of [queueEntry('first'), queueEntry('long', { ttlMs: HOUR_MS })]) {
      await replica.stop('shutdown')
      const granted = acquire(engine, entry)
      await untilTrue(primary.url, "true FROM pg_stat_activity WHERE wait_event = 'SyncRep'")
      await replica.start()
      await granted
    }
    await primary.stop('crash')
    const beforeUs = await nowUs(replica.url)
    await sql(replica.url, 'SELECT pg_promote()')
    await untilTrue(replica.url, "true FROM pg_stat_activity WHERE backend_type = 'walwriter'")
    const afterUs = await nowUs(replica.url)
    const startUs = (await pauseEndUs(replica.url)) - 60e6
    expect(startUs).toBeGreaterThanOrEqual(beforeUs)
    expect(startUs).toBeLessThanOrEqual(afterUs)
    expect(await tryAcquire(openEngine(replica.url), queueEntry('long'))).toMatchObject(
      pausedFor('lock'),
    )
  })
})
