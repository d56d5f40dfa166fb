import type { Engine } from 'holdfast'
import { postgres, postgresSchema } from 'holdfast/postgres'
import pg from 'pg'
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import type { StatusListener } from '../../../src/core/contract/engine.ts'
import { joinFields } from '../../../src/engines/postgres/protocol.ts'
import { acquire, enqueue, queueEntry, tryAcquire } from '../../../src/testing/contract/steps.ts'
import { forgetLocks, type RunningPostgres, startPostgres } from '../../support/servers/postgres.ts'
import { until } from '../../support/until.ts'

describe('a renewal', { tags: ['postgresql'] }, () => {
  let server: RunningPostgres
  let pool: pg.Pool
  let a: Engine
  let b: Engine
  beforeAll(async () => {
    server = await startPostgres()
    pool = new pg.Pool({ connectionString: server.url })
    ;[a, b] = [postgres(pool), postgres(pool)]
    await pool.query(postgresSchema())
  })
  afterAll(async () => {
    await Promise.all([a.close(), b.close()])
    await pool.end()
    await server[Symbol.asyncDispose]()
  })
  beforeEach(async () => {
    await forgetLocks(pool)
  })

  /** Whether exactly this many calls are blocked in the database. */
  async function isBlocked(calls: number): Promise<boolean> {
    const { rows } = await pool.query(`SELECT 1 FROM pg_stat_activity
      WHERE cardinality(pg_blocking_pids(pid)) > 0`)
    return rows.length === calls
  }

  it('does not modify a lock that was created after the renewal began', async () => {
    const longTimeoutEngine = postgres(pool, { commandTimeoutMs: 20_000 })
    const [first, second] = [await pool.connect(), await pool.connect()]
    // The renewal has read which locks exist, and is blocked on one of them.
    const held = queueEntry('a')
    await acquire(a, held)
    await first.query("BEGIN; SELECT 1 FROM holdfast.lock WHERE name = 'a' FOR UPDATE")
    let isRenewed = false
    const renewal = longTimeoutEngine.renew([held, queueEntry('b')]).finally(() => {
      isRenewed = true
    })
    await until(() => isBlocked(1), { what: 'the renewal to wait' })

    // The other lock is created now, and is being acquired when the renewal resumes.
    const before = queueEntry('b')
    await acquire(b, before)
    await b.release(before)
    await second.query('BEGIN')
    const times = [60_000_000, 60_000_000, 60_000_000, 0, 0]
    const claim = ['b', 'mutex', 1, 1, 'other', ...times, '', 0, 0, '', 0, Number.MAX_SAFE_INTEGER]
    await second.query('SELECT holdfast.acquire_1($1)', [joinFields(claim)])
    await first.query('COMMIT')
    await until(async () => isRenewed || (await isBlocked(1)), { what: 'the renewal to resume' })
    await second.query('COMMIT')

    expect(await renewal).toMatchObject([{ state: 'held' }, { state: 'absent' }])
    expect(await tryAcquire(b, queueEntry('b'))).toMatchObject({ state: 'absent' })
    for (const client of [first, second]) client.release()
    await longTimeoutEngine.close()
  })

  it('of a lease is not blocked by a renewal of a waiter on another lock', async () => {
    const lease = queueEntry('lease')
    await acquire(a, lease)
    await acquire(b, queueEntry('busy'))
    const waiting = queueEntry('busy')
    await enqueue(a, waiting)
    const busy = await pool.connect()
    await busy.query("BEGIN; SELECT 1 FROM holdfast.lock WHERE name = 'busy' FOR UPDATE")
    const reported: unknown[] = []
    const onStatus: StatusListener = (index, { state }) => reported.push([index, state])
    const statuses = await a.renew([waiting, lease], onStatus).catch((error: unknown) => error)
    await busy.query('ROLLBACK')
    busy.release()
    expect(statuses).toMatchObject([{ state: 'unknown' }, { state: 'held' }])
    expect(reported).toEqual([
      [1, 'held'],
      [0, 'unknown'],
    ])
  })

  it.each(['mutex', 'semaphore'] as const)(
    'of waiters on a %s reports their positions without rewriting the lock row',
    async (kind) => {
      const shape = { kind, capacity: 1 }
      await acquire(b, queueEntry('a', { shape }))
      const waiters = Array.from({ length: 5 }, () => queueEntry('a', { shape }))
      for (const one of waiters) await enqueue(a, one)
      const version = async () =>
        (await pool.query('SELECT ctid FROM holdfast.lock')).rows[0].ctid as string
      const before = await version()
      const order = [2, 0, 4, 3, 1]
      const statuses = await a.renew(order.map((index) => waiters[index]!))
      expect(statuses).toMatchObject(order.map((ahead) => ({ state: 'waiting', ahead })))
      expect(await version()).toBe(before)
    },
  )
})
