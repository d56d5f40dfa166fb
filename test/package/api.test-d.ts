import {
  type AllLease,
  connect,
  createHoldfast,
  type Holdfast,
  type Leader,
  type Leadership,
  type Lease,
  type LockReport,
} from 'holdfast'
import { memory } from 'holdfast/memory'
import { type FencedWrite, fencedSet, redis } from 'holdfast/redis'
import type * as redlock from 'holdfast/redlock'
import { Redis } from 'ioredis'
import { Redis as Redis5 } from 'ioredis5'
import { createClient } from 'redis'
import { createClient as createClient5 } from 'redis5'
import { describe, expectTypeOf, it } from 'vitest'

const holdfast = createHoldfast({ engine: memory() })
const mutex = holdfast.mutex('m')

describe('types', () => {
  it('infer what work returns, with or without a promise', () => {
    expectTypeOf(mutex.run(() => 42)).toEqualTypeOf<Promise<number>>()
    expectTypeOf(mutex.run(async ({ fence }) => `${fence}`)).toEqualTypeOf<Promise<string>>()
    expectTypeOf(mutex.run(({ signal }) => signal)).toEqualTypeOf<Promise<AbortSignal>>()
  })

  it('are nullable if there may be no lease', () => {
    expectTypeOf(mutex.acquire()).toEqualTypeOf<Promise<Lease>>()
    expectTypeOf(mutex.tryAcquire()).toEqualTypeOf<Promise<Lease | null>>()
    expectTypeOf(holdfast.inspect('m')).toEqualTypeOf<Promise<LockReport | null>>()
  })

  it('are the same for every lock', () => {
    const pool = holdfast.semaphore('pool', { capacity: 3 })
    const { read, write } = holdfast.readWriteLock('config')
    expectTypeOf(pool.run(({ permits }) => permits, { permits: 2 })).toEqualTypeOf<
      Promise<number>
    >()
    for (const lock of [read, write]) {
      expectTypeOf(lock.acquire({ timeoutMs: 5 })).toEqualTypeOf<Promise<Lease>>()
      // @ts-expect-error: only a semaphore has permits
      void lock.acquire({ permits: 2 })
    }
    // @ts-expect-error: a semaphore has a capacity
    void holdfast.semaphore('pool', {})
    const all = holdfast.all([mutex, read, pool, { lock: pool, permits: 2 }, holdfast.all([write])])
    expectTypeOf(all.acquire()).toEqualTypeOf<Promise<AllLease>>()
    expectTypeOf(all.tryAcquire()).toEqualTypeOf<Promise<AllLease | null>>()
    expectTypeOf(all.run(({ fences }) => fences.get('m'))).toEqualTypeOf<
      Promise<number | undefined>
    >()
    // @ts-expect-error: an election is not a lock
    holdfast.all([holdfast.election('e')])
  })

  it('describe the leader', async () => {
    const election = holdfast.election('e')
    expectTypeOf(election.campaign({ note: 'me' })).toEqualTypeOf<Promise<Leadership>>()
    expectTypeOf<Leadership>().toExtend<Lease>()
    expectTypeOf(election.leader()).toEqualTypeOf<Promise<Leader | null>>()
    for await (const leader of election.observe()) {
      expectTypeOf(leader).toEqualTypeOf<Leader | null>()
    }
  })

  it('let a lease and a Holdfast be used with await using', () => {
    expectTypeOf<Lease>().toExtend<AsyncDisposable>()
    expectTypeOf<Holdfast>().toExtend<AsyncDisposable>()
  })

  it('accept every client without a cast', () => {
    expectTypeOf(redis).toBeCallableWith(new Redis({ lazyConnect: true }))
    expectTypeOf(redis).toBeCallableWith(new Redis5({ lazyConnect: true }))
    expectTypeOf(redis).toBeCallableWith(createClient())
    expectTypeOf(redis).toBeCallableWith(createClient5())
  })

  it('let a lease guard a write', () => {
    expectTypeOf<Lease>().toExtend<FencedWrite>()
    expectTypeOf(fencedSet(createClient(), 'k', 'v', { fence: 1 })).toEqualTypeOf<Promise<void>>()
    // @ts-expect-error: a fencing token is a number
    void fencedSet(createClient(), 'k', 'v', { fence: '1' })
  })

  it('of a compatibility layer have the same names as the original', () => {
    expectTypeOf<redlock.ClientExecutionResult['vote']>().toEqualTypeOf<'for' | 'against'>()
    expectTypeOf<redlock.ExecutionResult['attempts'][number]>().toEqualTypeOf<
      Promise<redlock.ExecutionStats>
    >()
    expectTypeOf<redlock.RedlockAbortSignal>().toExtend<AbortSignal>()
  })

  it('accept undefined for every option, and allow destructuring an outcome', async () => {
    const signal = undefined as AbortSignal | undefined
    void mutex.acquire({ signal, timeoutMs: undefined, ttlMs: undefined, label: undefined })
    void holdfast.close({ finishMs: undefined })
    const { ran, value } = await mutex.tryRun(() => 1)
    expectTypeOf(ran).toEqualTypeOf<boolean>()
    expectTypeOf(value).toEqualTypeOf<number | undefined>()
  })

  it('reject invalid options and events', () => {
    // @ts-expect-error: durations are numbers
    void mutex.acquire({ timeoutMs: '5s' })
    // @ts-expect-error: tryAcquire never waits
    void mutex.tryAcquire({ timeoutMs: 5 })
    // @ts-expect-error: no such event
    holdfast.on('lose', () => undefined)
    holdfast.on('lost', ({ lease, error }) => {
      expectTypeOf(lease).toEqualTypeOf<Lease>()
      expectTypeOf(error.reason).toEqualTypeOf<
        'expired' | 'overdue' | 'refused' | 'short' | 'released'
      >()
    })
    expectTypeOf(connect('memory:')).toEqualTypeOf<Promise<Holdfast>>()
    expectTypeOf(connect()).toEqualTypeOf<Promise<Holdfast>>()
    expectTypeOf(connect({ ttlMs: 1000 })).toEqualTypeOf<Promise<Holdfast>>()
  })

  it('accepts a URL from the environment', () => {
    const url = process.env['REDIS_URL']
    expectTypeOf(connect(url)).toEqualTypeOf<Promise<Holdfast>>()
    expectTypeOf(connect(url, { ttlMs: 1000 })).toEqualTypeOf<Promise<Holdfast>>()
    expectTypeOf(createHoldfast(url, { ttlMs: 1000 })).toEqualTypeOf<Holdfast>()
    expectTypeOf(createHoldfast({ url })).toEqualTypeOf<Holdfast>()
    // @ts-expect-error: this form falls back to SQLite if the variable is unset
    void (() => connect({ url }))
  })
})
