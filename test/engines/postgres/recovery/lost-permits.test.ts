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
import { HOUR_MS, openEngine, pausedFor, skipServerPause, sql } from './helpers.ts'

const permits = (count: number, options = {}) =>
  queueEntry('pool', { shape: SEMAPHORE_3, permits: count, ttlMs: HOUR_MS, ...options })

async function loseLocks(url: string): Promise<void> {
  await sql(url, 'TRUNCATE holdfast.state, holdfast.lock, holdfast.holder, holdfast.waiter')
  await skipServerPause(url)
}

describe('a lost long lease on a semaphore', () => {
  const { database } = databases()

  async function lose(...entries: ReturnType<typeof permits>[]) {
    const url = (await database('permits'))()
    const engine = openEngine(url)
    for (const entry of entries) await acquire(engine, entry)
    await loseLocks(url)
    return { url, engine }
  }

  it.each(['expiry', 'release', 'forceRelease', 'endRecovery'])(
    'pauses only its own permits, until its %s',
    async (ending) => {
      const [lost, live, waiter] = [permits(1), permits(2), permits(1, { ttlMs: 60_000 })]
      const { url, engine } = await lose(lost)
      expect(await engine.list({ prefix: '', limit: 10 })).toEqual({ names: ['pool'] })
      expect(await tryAcquire(engine, permits(3))).toMatchObject(pausedFor('lock'))
      await acquire(engine, live)
      expect(await tryAcquire(engine, permits(1))).toMatchObject(pausedFor('lock'))
      expect(await tryAcquire(engine, permits(2))).not.toHaveProperty('recovery')
      await enqueue(engine, waiter)
      const recovery = { scope: 'lock' }
      expect(await engine.renew([live, waiter])).toMatchObject([{ state: 'held' }, { recovery }])
      expect(await engine.inspect('pool')).toMatchObject({ holders: [{ permits: 2 }], recovery })
      expect(await engine.recovery?.()).toMatchObject(recovery)

      if (ending === 'release') await engine.release(lost)
      else if (ending === 'endRecovery') await engine.endRecovery?.()
      else if (ending === 'forceRelease') {
        await engine.release({ ...lost, identity: '' }, { force: true })
      } else await sql(url, 'UPDATE holdfast.long_lease SET ends_us = 1 WHERE permits = 1')
      expect(await renew(engine, waiter)).toMatchObject({ state: 'held' })
      expect(await engine.recovery?.()).toBeNull()

      // The live lease kept its record.
      await loseLocks(url)
      expect(await tryAcquire(engine, permits(2))).toMatchObject(pausedFor('lock'))
    },
  )

  it('reports the time until enough permits are free', async () => {
    const { engine } = await lose(permits(1), permits(2, { ttlMs: 2 * HOUR_MS }))
    for (const count of [1, 2]) {
      const { recovery } = await enqueue(engine, permits(count))
      expect(Math.round((recovery?.remainingMs ?? 0) / HOUR_MS)).toBe(count)
    }
  })

  it('counts once during its minimum hold, and still counts after it', async () => {
    const { url, engine } = await lose(permits(1, { minHoldMs: HOUR_MS / 2 }))
    await acquire(engine, permits(2))
    await sql(
      url,
      'UPDATE holdfast.holder SET ends_us = 0 WHERE rest; UPDATE holdfast.lock SET quiet_us = 0',
    )
    expect(await tryAcquire(engine, permits(1))).toMatchObject(pausedFor('lock'))
  })

  it('excludes other kinds of lock, before and after another permit is granted', async () => {
    const { engine } = await lose(permits(1))
    const reader = permits(1, { shape: { kind: 'read-write', capacity: 1000 } })
    expect(await tryAcquire(engine, reader)).toMatchObject(pausedFor('lock'))
    const live = permits(1)
    await acquire(engine, live)
    await engine.release(live)
    await expect(tryAcquire(engine, queueEntry('pool'))).rejects.toMatchObject({
      name: 'ShapeError',
    })
  })
})
