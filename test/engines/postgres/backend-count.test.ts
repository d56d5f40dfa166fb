// @module-tag postgresql
// @module-tag pgbouncer
import type { Engine } from 'holdfast'
import { connectPostgres, postgres, postgresSchema } from 'holdfast/postgres'
import pg from 'pg'
import { describe, expect, it, onTestFinished } from 'vitest'
import { acquire, queueEntry, renew } from '../../../src/testing/contract/steps.ts'
import { itRepeats } from '../../support/repeats.ts'
import { startPgBouncer, startPostgres } from '../../support/servers/postgres.ts'
import { until } from '../../support/until.ts'
import { HOUR_MS, sql, untilTrue } from './recovery/helpers.ts'

const OPTIONS = { commandTimeoutMs: 300, connectTimeoutMs: 60_000, direct: false } as const
const RECORD = { kind: 'result', sequence: 1, keepMs: HOUR_MS, value: '1' } as const
const LONG_WAIT = { timeoutMs: 60_000, everyMs: 20 }

/** Otherwise one call opens the next usage window, and the others wait for it instead. */
const KEEP_WINDOW_OPEN = 'UPDATE holdfast.state SET used_until_us = 9e15, fresh_until_us = 9e15'

function signal(pids: readonly number[], name: NodeJS.Signals): void {
  for (const pid of pids) {
    try {
      process.kill(pid, name)
    } catch {
      // Its connection was already closing.
    }
  }
}

function openPool(connectionString: string, config: pg.PoolConfig = {}): pg.Pool {
  const pool = new pg.Pool({ connectionString, max: 50, ...config })
  pool.on('error', () => {})
  onTestFinished(() => pool.end())
  return pool
}

const clients: Record<string, (url: string) => Engine | Promise<Engine>> = {
  URL: (url) => connectPostgres(url, OPTIONS),
  pool: (url) => postgres(openPool(url), OPTIONS),
  'pool that disconnects': (url) => postgres(openPool(url, { query_timeout: 1000 }), OPTIONS),
}

async function setStandby(url: string, name: string): Promise<void> {
  await sql(url, `ALTER SYSTEM SET synchronous_standby_names = '${name}'`)
  await sql(url, 'SELECT pg_reload_conf()')
  await untilTrue(url, `current_setting('synchronous_standby_names') = '${name}'`)
  // Commits wait only once the checkpointer has read the setting.
  await sql(url, 'CHECKPOINT')
}

describe('the server processes (backends) used by one engine', () => {
  itRepeats(
    [...Object.keys(clients), 'PgBouncer'],
    'stay bounded while the synchronous standby is down: %s',
    async (name) => {
      await using server = await startPostgres()
      await using pooler = name === 'PgBouncer' ? await startPgBouncer(server) : undefined
      await sql(server.url, postgresSchema())
      const engine = await (clients[name] ?? clients['URL']!)((pooler ?? server).url)
      onTestFinished(() => engine.close())
      const held = queueEntry('held')
      await until(() => acquire(engine, held), { what: 'a lease', ...LONG_WAIT })
      await sql(server.url, KEEP_WINDOW_OPEN)
      await setStandby(server.url, 'down')

      let [count, refusals] = [0, 0]
      const durableCall = () =>
        ++count % 3 === 0
          ? engine.records?.write(held, { ...RECORD, sequence: count })
          : acquire(engine, queueEntry(`long ${count}`, { ttlMs: HOUR_MS }))
      const countBackends = async (condition: string) =>
        Number(await sql(server.url, `SELECT count(*) FROM pg_stat_activity WHERE ${condition}`))
      const isRefusing = async () => {
        for (const result of await Promise.allSettled(
          [1, 2, 3].map(async () => await durableCall()),
        )) {
          if (result.status === 'rejected' && /SyncRep/.test(String(result.reason))) refusals += 1
        }
        expect(await countBackends("wait_event = 'SyncRep'")).toBeLessThanOrEqual(5)
        return refusals >= 6
      }
      await until(isRefusing, { what: 'calls to be refused', ...LONG_WAIT })
      if (name !== 'PgBouncer') {
        // A closed connection takes a moment to disappear.
        const isBounded = async () => (await countBackends("application_name = 'holdfast'")) <= 6
        await until(isBounded, { what: 'at most six backends' })
      }

      await setStandby(server.url, '')
      const long = queueEntry('afterwards', { ttlMs: HOUR_MS })
      await until(() => acquire(engine, long), { what: 'a grant', ...LONG_WAIT })
    },
  )

  it('leave room for renewals while calls wait for the standby', async () => {
    await using server = await startPostgres()
    const engine = postgres(openPool(server.url), { commandTimeoutMs: 60_000 })
    const held = queueEntry('held')
    await acquire(engine, held)
    await sql(server.url, KEEP_WINDOW_OPEN)
    await setStandby(server.url, 'down')
    const grants: Promise<unknown>[] = []
    for (const count of [1, 2, 3, 4]) {
      grants.push(acquire(engine, queueEntry(`long ${count}`, { ttlMs: HOUR_MS })))
      await untilTrue(
        server.url,
        `count(*) = ${count} FROM pg_stat_activity WHERE wait_event = 'SyncRep'`,
      )
    }
    grants.push(...Array.from({ length: 10 }, () => engine.inspect('long 1')))
    expect(await renew(engine, held)).toMatchObject({ state: 'held' })
    const backends = "count(*)::int FROM pg_stat_activity WHERE application_name = 'holdfast'"
    expect(await sql(server.url, `SELECT ${backends}`)).toBe(5)
    await setStandby(server.url, '')
    await Promise.all(grants)
    await engine.close()
  })

  itRepeats(
    [3, 1, 6],
    'are not used up by calls that wait for one row, with connection_limit=%s',
    async (limit) => {
      await using server = await startPostgres()
      const engine = await connectPostgres(`${server.url}?connection_limit=${limit}`, {
        ...OPTIONS,
        commandTimeoutMs: 2000,
      })
      onTestFinished(() => engine.close())
      await sql(server.url, 'SELECT holdfast.verify_1()')
      await until(() => acquire(engine, queueEntry('blocked')), { what: 'a lease', ...LONG_WAIT })
      const blocker = await openPool(server.url).connect()
      blocker.on('error', () => {})
      onTestFinished(() => blocker.release(true))
      await blocker.query("BEGIN; SELECT FROM holdfast.lock WHERE name = 'blocked' FOR UPDATE")
      await Promise.allSettled([1, 2, 3, 4].map(() => engine.inspect('blocked')))
      const other = queueEntry('other')
      await until(() => acquire(engine, other), { what: 'another lock', timeoutMs: 20_000 })
    },
  )

  it('are replaced if their connections stop responding', { tags: ['linux'] }, async () => {
    await using server = await startPostgres()
    const engine = await connectPostgres(server.url, OPTIONS)
    const inspectMany = () => Promise.all(Array.from({ length: 10 }, () => engine.inspect('a')))
    await until(inspectMany, { what: 'replies', ...LONG_WAIT })
    const backends = "FROM pg_stat_activity WHERE application_name = 'holdfast'"
    await untilTrue(server.url, `bool_and(state = 'idle') ${backends}`)
    const pids = (await sql(server.url, `SELECT array_agg(pid) ${backends}`)) as number[]
    signal(pids, 'SIGSTOP')
    try {
      await until(inspectMany, { what: 'new connections', ...LONG_WAIT })
    } finally {
      signal(pids, 'SIGCONT')
    }
    await engine.close()
  })
})
