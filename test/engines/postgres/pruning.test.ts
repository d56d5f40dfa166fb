import type { Engine } from 'holdfast'
import { postgres, postgresSchema } from 'holdfast/postgres'
import { SimulatedClock } from 'holdfast/testing'
import pg from 'pg'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import {
  acquire,
  EXCLUSIVE_LOCKS,
  enqueue,
  entryFactory,
  queueEntry,
  tryAcquire,
} from '../../../src/testing/contract/steps.ts'
import { forgetLocks, type RunningPostgres, startPostgres } from '../../support/servers/postgres.ts'
import { until } from '../../support/until.ts'

const DAY_US = 86_400_000_000

/** The timestamp columns of each table. */
const TIME_COLUMNS = {
  lock: ['used_us', 'quiet_us', 'ends_us', 'granted_us', 'ticket', 'front', 'fence'],
  holder: ['ends_us', 'granted_us', 'fence'],
  waiter: ['ends_us', 'ticket'],
  state: ['fresh_until_us', 'used_until_us'],
  long_lease: ['ends_us', 'granted_us', 'hold_until_us'],
} as const

describe('unused lock names', { tags: ['postgresql'] }, () => {
  let server: RunningPostgres
  let pool: pg.Pool
  let a: Engine
  let b: Engine
  beforeAll(async () => {
    server = await startPostgres()
    pool = new pg.Pool({ connectionString: server.url })
    const options = { commandTimeoutMs: 30_000 }
    ;[a, b] = [postgres(pool, options), postgres(pool, options)]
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

  /** Simulates the passage of days by moving every stored timestamp back. */
  async function advanceDays(days: number): Promise<void> {
    for (const [table, columns] of Object.entries(TIME_COLUMNS)) {
      const moved = columns.map(
        (name) => `${name} = CASE ${name} WHEN 9007199254740991 THEN ${name}
          ELSE greatest(0, ${name} - ${days * DAY_US}) END`,
      )
      await pool.query(`UPDATE holdfast.${table} SET ${moved.join(', ')}`)
    }
  }

  /** Runs a full pruning pass, and returns the names that remain. */
  async function remainingNames(): Promise<readonly string[]> {
    await pool.query("UPDATE holdfast.state SET fresh_until_us = 0, patrolled = ''")
    const one = queueEntry('new')
    await acquire(a, one)
    await a.release(one)
    const { rows } = await pool.query(`SELECT name FROM holdfast.lock WHERE name <> '' UNION
      SELECT lock FROM holdfast.long_lease UNION
      SELECT lock FROM holdfast.holder UNION SELECT lock FROM holdfast.waiter ORDER BY name`)
    return rows.map(({ name }) => name as string)
  }

  /** Offsets the clock that the lock functions read, and reconnects `a` to sample it. */
  async function shiftClock(minutes: number): Promise<void> {
    await pool.query(`CREATE OR REPLACE FUNCTION holdfast.now_1() RETURNS bigint LANGUAGE sql AS
      'SELECT (extract(epoch FROM clock_timestamp()) * 1000000)::bigint + ${minutes * 60_000_000}'`)
    await a.close()
    a = postgres(pool, { commandTimeoutMs: 30_000 })
  }
  afterEach(() => shiftClock(0))

  it('are pruned page by page while their process is idle', async () => {
    const clock = new SimulatedClock()
    const idle = postgres(pool, { commandTimeoutMs: 30_000, clock })
    await acquire(idle, queueEntry('held', { ttlMs: 86_400_000 }))
    await Promise.all(
      Array.from({ length: 250 }, (_, id) => idle.release(queueEntry(`order:${id}`))),
    )
    await pool.query(`INSERT INTO holdfast.lock (name, kind, fence, used_us)
      SELECT 'old:' || number, 'mutex', 1, holdfast.now_1() FROM generate_series(1, 1200) number`)
    await shiftClock(6)
    await clock.advance(300_000)
    const isPruned = async () => {
      await clock.advance(10)
      const { rows } = await pool.query("SELECT name FROM holdfast.lock WHERE name <> ''")
      return rows.length === 1 && rows[0].name === 'held'
    }
    await until(isPruned, { what: 'the unused locks to be pruned' })
    await idle.close()
  })

  describe.each(EXCLUSIVE_LOCKS)('$title', (form) => {
    it('is pruned after five minutes, and its tokens increase despite a clock step', async () => {
      const { shape, permits } = form
      const use = async (name: string, options: object = {}) => {
        const entry = queueEntry(name, { shape, permits, ...options })
        const { fence } = await acquire(a, entry)
        await a.release(entry)
        return fence
      }
      const plain = await use('plain')
      const ahead = await use('ahead', { fence: plain + DAY_US / 2 })
      await shiftClock(4)
      expect(await remainingNames()).toEqual(['ahead', 'new', 'plain'])
      await shiftClock(6)
      expect(await remainingNames()).toEqual(['ahead', 'new'])
      // Opens another usage window, which rewrites the state row.
      await shiftClock(7)
      expect(await use('new')).toBeLessThan(ahead)
      await shiftClock(-1440)
      expect(await use('plain')).toBeGreaterThan(plain)
      expect(await use('ahead')).toBeGreaterThan(ahead)
    })

    it('admits only one holder after a week of disuse', async () => {
      const newEntry = entryFactory(form)
      const before = newEntry()
      await acquire(a, before)
      await a.release(before)
      await advanceDays(7)
      // Makes the next acquire run the cleanup itself.
      await pool.query('UPDATE holdfast.state SET fresh_until_us = 0')
      const holder = newEntry()
      await acquire(a, holder)
      expect(await tryAcquire(b, newEntry())).toMatchObject({ state: 'absent' })
      expect(await a.renew([holder])).toMatchObject([{ state: 'held' }])
      expect(await a.release(holder)).toBe(true)
    })

    it('is handed off to exactly one waiter after a lease of more than a day', async () => {
      const newEntry = entryFactory(form)
      const [first, next] = [newEntry({ ttlMs: 7 * 86_400_000 }), newEntry()]
      await acquire(a, first)
      await advanceDays(2)
      await enqueue(b, next)
      await pool.query("UPDATE holdfast.lock SET used_us = 1 WHERE name <> ''")
      await pool.query('UPDATE holdfast.state SET fresh_until_us = 0')
      await a.release(first)
      expect(await tryAcquire(a, newEntry())).toMatchObject({ state: 'absent' })
      expect(await b.renew([next])).toMatchObject([{ state: 'held' }])
    })

    it('is pruned once its minimum hold, holder and waiter have expired', async () => {
      const { shape, permits } = form
      const expiredHold = queueEntry('rested', { shape, permits, minHoldMs: 1000 })
      await acquire(a, expiredHold)
      await a.release(expiredHold)
      await acquire(a, queueEntry('dead', { shape, permits }))
      await enqueue(a, queueEntry('dead', { shape, permits }))
      await advanceDays(2)
      expect(await remainingNames()).toEqual(['new'])
    })

    it('is kept while a lease, minimum hold, lock delay or guard is active', async () => {
      const { shape, permits } = form
      const DAYS_MS = 5 * 86_400_000
      const activeHold = queueEntry('rests', { shape, permits, minHoldMs: DAYS_MS })
      await acquire(a, activeHold)
      await a.release(activeHold)
      await acquire(a, queueEntry('held', { shape, permits, ttlMs: DAYS_MS }))
      await acquire(a, queueEntry('delayed', { shape, permits, lockDelayMs: DAYS_MS }))
      const guarded = queueEntry('guarded', { shape, permits })
      const { fence } = await acquire(a, guarded)
      const transaction = await pool.connect()
      await transaction.query('BEGIN')
      await transaction.query('SELECT holdfast.guard_1($1, $2, $3)', [
        guarded.name,
        guarded.identity,
        String(fence),
      ])
      await advanceDays(2)
      expect(await remainingNames()).toEqual(['delayed', 'guarded', 'held', 'new', 'rests'])
      await transaction.query('ROLLBACK')
      transaction.release()
      expect(await remainingNames()).toEqual(['delayed', 'held', 'new', 'rests'])
    })
  })

  it('are scanned in bounded pages when the held locks are listed', async () => {
    await pool.query(`INSERT INTO holdfast.lock (name, kind, fence, used_us)
      SELECT 'idle:' || number, 'mutex', 1, holdfast.now_1() FROM generate_series(1, 25000) number`)
    for (const name of ['a', 'idle:held', 'z']) await acquire(a, queueEntry(name))
    const pages: (readonly string[])[] = []
    let cursor: string | undefined
    do {
      const page = await a.list({ prefix: '', limit: 10, ...(cursor && { cursor }) })
      pages.push(page.names)
      cursor = page.cursor
    } while (cursor !== undefined)
    expect(pages).toEqual([['a'], [], ['idle:held', 'z']])
    // Names that sort after the prefix are not scanned.
    expect(await a.list({ prefix: 'a', limit: 10 })).toEqual({ names: ['a'] })
  })

  it('are pruned faster than new names are added', async () => {
    await pool.query(`INSERT INTO holdfast.lock (name, kind, fence, used_us)
      SELECT 'old:' || number, 'mutex', 1, 1 FROM generate_series(1, 5000) number`)
    await pool.query('UPDATE holdfast.state SET fresh_until_us = 0')
    const isDone = async () => {
      const one = entryFactory(EXCLUSIVE_LOCKS[0]!)()
      await acquire(a, one)
      await a.release(one)
      const { rows } = await pool.query('SELECT 1 FROM holdfast.lock WHERE used_us = 1 LIMIT 1')
      return rows.length === 0
    }
    await until(isDone, { what: 'the old names to be pruned' })
  })
})
