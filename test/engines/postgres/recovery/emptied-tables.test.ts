// @module-tag postgresql
import { describe, expect, it } from 'vitest'
import {
  acquire,
  enqueue,
  queueEntry,
  renew,
  SEMAPHORE_3,
  tryAcquire,
} from '../../../../src/testing/contract/steps.ts'
import { databases } from '../databases.ts'
import { everyKind, HOUR_MS, openEngine, pausedFor, rivalOf, sql } from './helpers.ts'

describe('tables that were emptied manually', () => {
  const { database } = databases()

  it('waiter table: holders keep their leases, and waiters can rejoin', async () => {
    const url = (await database('waiter'))()
    const engine = openEngine(url)
    for (const holder of everyKind('job')) {
      const waiter = rivalOf(holder)
      await acquire(engine, holder)
      await enqueue(engine, waiter)
      await sql(url, 'DELETE FROM holdfast.waiter')
      expect(await engine.renew([holder, waiter])).toMatchObject([
        { state: 'held' },
        { state: 'absent' },
      ])
      await enqueue(engine, waiter)
      await engine.release(holder)
      expect(await renew(engine, waiter)).toMatchObject({ state: 'held' })
      await engine.release(waiter)
      expect(await engine.inspect(holder.name)).toBeNull()
    }
  })

  it('holder table: the permits become free, but not before the renewed lease ends', async () => {
    const url = (await database('holder'))()
    const engine = openEngine(url)
    const holder = queueEntry('job', { shape: SEMAPHORE_3, permits: 3 })
    await acquire(engine, holder)
    await renew(engine, { ...holder, ttlMs: HOUR_MS })
    // The sweep is due at the lease's original expiry.
    await sql(url, 'DELETE FROM holdfast.holder; UPDATE holdfast.lock SET quiet_us = 0')
    expect(await tryAcquire(engine, rivalOf(holder))).toMatchObject({ state: 'absent' })
    expect((await engine.inspect('job'))?.holders[0]?.ttlMs).toBeGreaterThan(HOUR_MS / 2)
    await sql(url, 'UPDATE holdfast.holder SET ends_us = 0; UPDATE holdfast.lock SET quiet_us = 0')
    await acquire(engine, rivalOf(holder))
  })

  it('one mutex row: acts as a forced release, unless the lease is long', async () => {
    const url = (await database('row'))()
    const engine = openEngine(url)
    const [short, long] = [queueEntry('short'), queueEntry('long', { ttlMs: HOUR_MS })]
    const { fence } = await acquire(engine, short)
    await acquire(engine, long)
    await sql(url, "DELETE FROM holdfast.lock WHERE name IN ('short', 'long')")
    expect((await acquire(engine, rivalOf(short))).fence).toBeGreaterThan(fence)
    expect(await renew(engine, short)).toMatchObject({ state: 'absent' })
    expect(await tryAcquire(engine, rivalOf(long))).toMatchObject(pausedFor('lock'))
  })

  it('no unlogged table can be dropped without CASCADE', async () => {
    const url = (await database('drop'))()
    await acquire(openEngine(url), queueEntry('job'))
    const tables = `SELECT array_agg(oid::regclass::text) FROM pg_class
      WHERE relpersistence = 'u' AND relkind = 'r'`
    for (const table of (await sql(url, tables)) as string[]) {
      await expect(sql(url, `DROP TABLE ${table}`)).rejects.toMatchObject({ code: '2BP01' })
    }
  })

  it.each(['lock', 'state', 'meta'])('%s table: a recovery pause begins', async (table) => {
    const url = (await database(table))()
    const engine = openEngine(url)
    const holders = everyKind('job')
    for (const holder of holders) await acquire(engine, holder)
    await sql(url, `TRUNCATE holdfast.${table}`)
    for (const holder of holders) {
      expect(await tryAcquire(engine, rivalOf(holder))).toMatchObject(pausedFor('server'))
    }
    await engine.endRecovery?.()
    for (const holder of holders) await acquire(engine, rivalOf(holder))
  })
})
