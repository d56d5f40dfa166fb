import type { Engine } from 'holdfast'
import { postgres } from 'holdfast/postgres'
import pg from 'pg'
import { onTestFinished } from 'vitest'
import type { QueueEntry } from '../../../../src/core/contract/engine.ts'
import { EXCLUSIVE_LOCKS, queueEntry } from '../../../../src/testing/contract/steps.ts'
import type { RunningPostgres } from '../../../support/servers/postgres.ts'
import { until } from '../../../support/until.ts'

export const HOUR_MS = 3_600_000

/** Runs statements on a new connection, and returns the first value of the last result. */
export async function sql(url: string, text: string): Promise<unknown> {
  const client = new pg.Client(url)
  await client.connect()
  try {
    return [await client.query({ text, rowMode: 'array' })].flat().at(-1)?.rows[0]?.[0]
  } finally {
    await client.end()
  }
}

export async function untilTrue(url: string, condition: string): Promise<void> {
  const options = { what: condition, timeoutMs: 60_000, everyMs: 50 }
  await until(() => sql(url, `SELECT ${condition}`), options)
}

/** An engine that keeps no connection open, so that a restart cannot make its next call fail. */
export function openEngine(url: string): Engine {
  const pool = new pg.Pool({ connectionString: url, idleTimeoutMillis: 1 })
  pool.on('error', () => {})
  const engine = postgres(pool, { direct: false, commandTimeoutMs: 60_000 })
  onTestFinished(async () => {
    await engine.close()
    await pool.end()
  })
  return engine
}

/** One entry for each kind of lock. The TTL defaults to 60 s, the longest short span. */
export function everyKind(prefix: string, overrides: Partial<QueueEntry> = {}): QueueEntry[] {
  return EXCLUSIVE_LOCKS.map(({ shape, permits }) =>
    queueEntry(`${prefix}:${shape.kind}`, { shape, permits, ...overrides }),
  )
}

export function rivalOf({ name, shape, permits }: QueueEntry): QueueEntry {
  return queueEntry(name, { shape, permits })
}

export function pausedFor(scope: 'server' | 'lock'): object {
  return { state: 'absent', recovery: { scope } }
}

export async function crash(server: RunningPostgres): Promise<void> {
  await server.stop('crash')
  await server.start()
}

export async function catchUp(primary: RunningPostgres, replica: RunningPostgres): Promise<void> {
  const position = String(await sql(primary.url, 'SELECT pg_current_wal_flush_lsn()'))
  await untilTrue(replica.url, `pg_last_wal_replay_lsn() >= '${position}'`)
}

/** Has the same effect on grants as waiting for the server-wide pause to end. */
export async function skipServerPause(url: string): Promise<void> {
  await sql(url, 'SELECT holdfast.verify_1(); UPDATE holdfast.state SET paused_until_us = 1')
}

export async function pauseEndUs(url: string): Promise<number> {
  return Number(await sql(url, 'SELECT (holdfast.verify_1()).paused_until_us'))
}

export async function nowUs(url: string): Promise<number> {
  return Number(await sql(url, 'SELECT holdfast.now_1()'))
}

/** Moves the last recorded use an hour into the past. */
export async function ageUsage(url: string): Promise<void> {
  await sql(
    url,
    `UPDATE holdfast.meta SET used_until_us = used_until_us - 3600000000, older_until_us = 0;
    SELECT holdfast.save_meta_1(m) FROM holdfast.meta m`,
  )
}
