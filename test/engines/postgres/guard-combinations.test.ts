import { connect, type Holdfast } from 'holdfast'
import { guard } from 'holdfast/postgres'
import pg from 'pg'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { until } from '../../support/until.ts'
import { databases } from './databases.ts'

describe('guard with other features', { tags: ['postgresql'] }, () => {
  const { database } = databases()
  let holdfast: Holdfast
  let pool: pg.Pool
  let transaction: pg.Client
  beforeEach(async () => {
    const url = await database('guarded')
    holdfast = await connect(url())
    pool = new pg.Pool({ connectionString: url() })
    transaction = new pg.Client(url())
    await transaction.connect()
    await transaction.query('BEGIN')
  })
  afterEach(async () => {
    await Promise.all([holdfast.close(), pool.end(), transaction.end()])
  })

  it.each(['run', 'reentrant', 'all'])('makes a handover wait for COMMIT: %s', async (variant) => {
    await pool.query('CREATE TABLE counter AS SELECT 0 AS n')
    const mutex = holdfast.mutex('counter', { handover: { withinMs: 60_000 } })
    const gate = await mutex.acquire()
    const write = async (lease: Parameters<typeof guard>[0]): Promise<void> => {
      await guard(lease, transaction)
      await transaction.query('UPDATE counter SET n = 1')
    }
    const inner = variant === 'reentrant' ? () => mutex.run(write, { reentrant: true }) : write
    const writing = variant === 'all' ? holdfast.all([mutex]).run(write) : mutex.run(inner)
    // all() queues on the server, so a local waiter would overtake it.
    if (variant === 'all') await Promise.all([gate.release(), writing])
    let seen: unknown
    const reading = mutex.run(async () => {
      seen = (await pool.query('TABLE counter')).rows
    })
    await Promise.all([gate.release(), writing])
    await until(async () => seen ?? (await holdfast.inspect('counter'))?.waiting === 1, {
      what: 'the reader to run or queue',
    })
    await transaction.query('COMMIT')
    await reading
    expect(seen).toEqual([{ n: 1 }])
  })

  it.each(['whole', 'members'])('guards every lock of all(): %s', async (variant) => {
    const locks = [
      holdfast.mutex('a'),
      holdfast.semaphore('b', { capacity: 1 }),
      holdfast.readWriteLock('c').write,
    ]
    await holdfast.all(locks).run(async (lease) => {
      for (const one of variant === 'whole' ? [lease] : lease.leases) await guard(one, transaction)
    })
    for (const lock of locks) expect(await lock.tryAcquire()).toBeNull()
    await transaction.query('COMMIT')
    expect(await holdfast.all(locks).run(() => 'granted')).toBe('granted')
  })

  it.each(['a', 'b'])('names the lost lock of all(): %s', async (lock) => {
    const lease = await holdfast.all([holdfast.mutex('a'), holdfast.mutex('b')]).acquire()
    await holdfast.forceRelease(lock)
    await expect(guard(lease, transaction)).rejects.toMatchObject({ reason: 'refused', lock })
  })

  it('rejects a pool, even after a raw BEGIN', async () => {
    const lease = await holdfast.all([holdfast.mutex('a'), holdfast.mutex('b')]).acquire()
    await expect(guard(lease, pool)).rejects.toThrow(/must be a transaction/)
    await pool.query('BEGIN')
    await expect(guard(lease, pool)).rejects.toThrow(/must be a transaction/)
  })
})
