// @module-tag postgresql

import { postgresSchema } from 'holdfast/postgres'
import pg from 'pg'
import { describe, expect, it, onTestFinished } from 'vitest'
import { encodeAcquire, joinFields } from '../../../../src/engines/postgres/protocol.ts'
import { acquire, queueEntry, renew, tryAcquire } from '../../../../src/testing/contract/steps.ts'
import { databases, releasedSchema } from '../databases.ts'
import { HOUR_MS, openEngine, pausedFor, skipServerPause, sql } from './helpers.ts'

const NAMES = 40_000
const COOLDOWN = { state: 'absent', occupant: { identity: '' } }

const ADD_HOLDS = `INSERT INTO holdfast.long_lease
  SELECT 'hold:' || n, md5(n::text), 'mutex', 1, 1, 1, holdfast.now_1(), 0,
    holdfast.now_1() + 86400000000, '' FROM generate_series(1, ${NAMES}) n`
const ADD_LOCKS = `INSERT INTO holdfast.lock (name, kind, fence, used_us)
  SELECT 'idle:' || n, 'mutex', 1, holdfast.now_1() FROM generate_series(1, ${NAMES}) n`
const CRASH = 'TRUNCATE holdfast.state, holdfast.lock, holdfast.holder, holdfast.waiter'
const COPY = 'UPDATE holdfast.meta SET id = 1'
const MOVE = `UPDATE holdfast.state SET started = '2000-01-01';
  UPDATE holdfast.origin SET started = '2000-01-01', written = '2000-01-01', address = 'elsewhere'`

/** Calls a function as a released client would, and counts the rows that it reads and changes. */
async function measure(url: string, name: string, request: string) {
  const client = new pg.Client(url)
  await client.connect()
  onTestFinished(() => client.end())
  await client.query('BEGIN')
  const { rows } = await client.query(`SELECT holdfast.${name}_1($1) AS reply`, [request])
  const stats = await client.query(`SELECT sum(seq_tup_read + idx_tup_fetch)::int AS read,
    sum(n_tup_ins + n_tup_upd + n_tup_del)::int AS changed FROM pg_stat_xact_user_tables`)
  await client.query('COMMIT')
  return { reply: rows[0].reply as string, ...(stats.rows[0] as { read: number; changed: number }) }
}

function acquireRequest(name: string): string {
  return encodeAcquire({ ...queueEntry(name), wait: false }, 0, Number.MAX_SAFE_INTEGER)
}

describe(`a statement in a database with ${NAMES} names`, () => {
  const cluster = databases()

  async function setUp(...statements: string[]) {
    const url = (await cluster.database('many'))()
    const engine = openEngine(url)
    const held = queueEntry('held')
    await acquire(engine, held)
    for (const statement of statements) await sql(url, statement)
    return { url, engine, held }
  }

  it('restores a minimum hold after a crash only when its lock is used', async () => {
    const { url, engine } = await setUp(ADD_HOLDS, CRASH)
    expect((await measure(url, 'acquire', acquireRequest('other'))).read).toBeLessThan(100)
    await skipServerPause(url)
    await acquire(engine, queueEntry('other'))
    expect(await tryAcquire(engine, queueEntry('hold:1'))).toMatchObject(COOLDOWN)
    const batch = ['hold:2', 'hold:3'].map((name) => tryAcquire(engine, queueEntry(name)))
    expect(await Promise.all(batch)).toMatchObject([COOLDOWN, COOLDOWN])
    expect(await engine.inspect('hold:4')).toMatchObject({ holders: [{ identity: '' }] })
    expect(await engine.release(queueEntry('hold:5', { identity: '' }), { force: true })).toBe(true)
    await acquire(engine, queueEntry('hold:5'))
    const semaphore = { shape: { kind: 'semaphore', capacity: 2 } } as const
    for (const names of [['hold:6'], ['hold:7', 'hold:8']]) {
      const calls = names.map((name) => tryAcquire(engine, queueEntry(name, semaphore)))
      expect(await Promise.allSettled(calls)).toMatchObject(
        names.map(() => ({ reason: { name: 'ShapeError' } })),
      )
    }
  })

  it('lists the holds that have not been restored, a page at a time', async () => {
    const { url, engine } = await setUp(ADD_HOLDS, CRASH)
    expect((await measure(url, 'list', joinFields(['', '', 10]))).read).toBeLessThan(NAMES)
    const page = await engine.list({ prefix: 'hold:3999', limit: 6 })
    const rest = await engine.list({ prefix: 'hold:3999', limit: 6, cursor: page.cursor! })
    expect([page.names.length, rest.names.length, rest.cursor]).toEqual([6, 5, undefined])
  })

  it('finds the longest pause of any lock, a page at a time', async () => {
    const lose = (name: string, hours: number) => `UPDATE holdfast.long_lease
      SET ends_us = holdfast.now_1() + ${hours * HOUR_MS * 1000} WHERE lock = '${name}'`
    const { url, engine } = await setUp(ADD_HOLDS, CRASH)
    await skipServerPause(url)
    expect((await measure(url, 'recovery', joinFields(['page', '']))).read).toBeLessThan(NAMES)
    expect(await engine.recovery?.()).toBeNull()
    // In the middle, at the end, at the end of the first page and at the start.
    for (const [index, name] of ['hold:3', 'hold:9999', 'hold:18999', 'hold:1'].entries()) {
      await sql(url, lose(name, index + 1))
      const pause = await engine.recovery?.()
      expect(Math.ceil(pause!.remainingMs / HOUR_MS)).toBe(index + 1)
    }
    // A released client reads everything at once.
    await sql(url, `UPDATE holdfast.long_lease SET ends_us = 0; ${lose('hold:9999', 1)}`)
    expect((await measure(url, 'recovery', 'read')).reply).toMatch(/lock$/)
  })

  describe.each([
    ['copy', COPY, 'absent'],
    ['move', MOVE, 'held'],
  ])('after a %s', (_, event, leaseState) => {
    it('handles one page per acquire, and grants nothing meanwhile', async () => {
      const { url, engine } = await setUp(ADD_LOCKS, event)
      let result: Awaited<ReturnType<typeof measure>>
      do {
        result = await measure(url, 'acquire', acquireRequest('idle:9999'))
        expect(result.read).toBeLessThan(NAMES / 4)
      } while (result.reply === 'again')
      for (const name of ['idle:1', 'idle:9998', 'idle:9999']) {
        expect(await tryAcquire(engine, queueEntry(name))).toMatchObject(pausedFor('server'))
      }
    })

    it.each(['renewal', 'batch'])('is completed by a %s', async (call) => {
      const { url, engine, held } = await setUp(ADD_LOCKS, event)
      if (call === 'batch') {
        const calls = ['idle:1', 'idle:2'].map((name) => tryAcquire(engine, queueEntry(name)))
        expect(await Promise.all(calls)).toMatchObject([pausedFor('server'), pausedFor('server')])
      }
      expect(await renew(engine, held)).toMatchObject({ state: leaseState })
      expect(await sql(url, 'SELECT count(*)::int FROM holdfast.lock WHERE fence = 1')).toBe(0)
    })
  })

  it('does not treat partly discarded locks as intact', async () => {
    const port = (value: string) => `UPDATE holdfast.origin SET port = ${value}`
    const { url, engine } = await setUp(
      ADD_LOCKS,
      "UPDATE holdfast.state SET path = 'old'",
      port("'1'"),
    )
    expect((await measure(url, 'recover', '')).reply).toBe('again')
    await sql(url, port("current_setting('port')"))
    expect(await tryAcquire(engine, queueEntry('held'))).toMatchObject(pausedFor('server'))
  })

  it('deletes expired records a page at a time, until none is left', async () => {
    const { url } = await setUp(ADD_HOLDS, 'UPDATE holdfast.long_lease SET hold_until_us = 1')
    await sql(url, 'UPDATE holdfast.state SET fresh_until_us = 0')
    expect((await measure(url, 'acquire', acquireRequest('other'))).changed).toBeLessThan(
      NAMES / 10,
    )
    const soon = 'least(used_until_us, holdfast.now_1() + 250000)'
    expect(await sql(url, `SELECT fresh_until_us <= ${soon} FROM holdfast.state`)).toBe(true)
  })

  it('keeps covering the long leases of schema version 2 that it has not scanned', async () => {
    const url = (await cluster.database('many'))()
    await sql(url, releasedSchema(2))
    const long = { ...queueEntry('long', { ttlMs: HOUR_MS }), wait: false }
    await measure(url, 'acquire', encodeAcquire(long, 0, Number.MAX_SAFE_INTEGER))
    await sql(url, `${ADD_LOCKS}; ${postgresSchema()}`)
    expect((await measure(url, 'acquire', acquireRequest('other'))).read).toBeLessThan(NAMES)
    await sql(url, CRASH)
    expect((await openEngine(url).recovery?.())?.remainingMs).toBeGreaterThan(HOUR_MS / 2)
  })
})
