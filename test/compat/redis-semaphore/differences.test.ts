// @module-tag redis
import * as compat from 'holdfast/redis-semaphore'
import { Redis } from 'ioredis'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { closeConnections, sharedHoldfast } from '../../../src/compat/shared/instances.ts'
import { startServer } from '../../support/servers/servers.ts'
import { until } from '../../support/until.ts'
import { failure, RedisFixture, thrown } from '../fixture.ts'

const { Mutex, Semaphore } = compat
const ONCE = { acquireAttemptsLimit: 1 }

describe('holdfast/redis-semaphore differs:', () => {
  let fixture: RedisFixture

  beforeAll(async () => {
    fixture = await RedisFixture.start()
  })

  afterAll(async () => {
    await fixture.stop()
  })

  it('a semaphore on several servers is refused, with the reason', () => {
    const clients = [fixture.client, fixture.other(), fixture.other()]
    for (const make of [
      () => new compat.RedlockSemaphore(clients, 'key', 2),
      () => new compat.RedlockMultiSemaphore(clients, 'key', 2, 1),
    ]) {
      const [name, message] = thrown(make)
      expect(name).toBe('UnsupportedError')
      expect(message).toContain('can admit more holders than its limit')
    }
  })

  it('a shared object acquires again if it is released during acquire(), and leaks no permit', async () => {
    const key = fixture.name()
    const lost: Error[] = []
    const options = { lockTimeout: 60_000, onLockLost: (error: Error) => void lost.push(error) }
    const shared = new Semaphore(fixture.client, key, 2, options)
    const everything = new compat.MultiSemaphore(fixture.client, key, 2, 2, ONCE)
    await shared.acquire()
    await Promise.all([shared.acquire(), shared.acquire(), shared.release()])
    expect([shared.isAcquired, await everything.tryAcquire()]).toEqual([true, false])
    await shared.release()
    expect([await everything.tryAcquire(), lost]).toEqual([true, []])
    await everything.release()
  })

  it('a caller with a shorter lockTimeout cannot expire another holder', async () => {
    const key = fixture.name()
    const long = new Semaphore(fixture.client, key, 1, { lockTimeout: 60_000 })
    await long.acquire()
    const short = { ...ONCE, lockTimeout: 50 }
    const from = performance.now()
    await until(() => performance.now() - from > 200, { what: 'the shorter time to pass' })
    expect(await new Semaphore(fixture.client, key, 1, short).tryAcquire()).toBe(false)
    expect(await fixture.client.pttl(`semaphore:${key}`)).toBeGreaterThan(30_000)
    await long.release()
  })

  it('a hung server causes a timely lock loss, not an unhandled rejection', async () => {
    const own = await startServer()
    const client = new Redis(own.port, '127.0.0.1')
    try {
      const lost: compat.LostLockError[] = []
      const onLockLost = (error: compat.LostLockError) => lost.push(error)
      const mutex = new Mutex(client, 'key', { lockTimeout: 1000, onLockLost })
      await mutex.acquire()
      own.pause()
      await until(() => !mutex.isAcquired, { what: 'the lock to expire' })
      await until(() => lost.length > 0, { what: 'the call' })
      expect(lost[0]).toBeInstanceOf(compat.LostLockError)
      expect(lost[0]?.cause).toMatchObject({ code: 'HOLDFAST_LEASE_LOST', reason: 'expired' })
    } finally {
      own.resume()
      client.disconnect()
      await own.stop()
    }
  })

  it('isAcquired becomes false when an unrefreshed lock expires', async () => {
    const options = { lockTimeout: 100, refreshInterval: 0 }
    const mutex = new Mutex(fixture.client, fixture.name(), options)
    await mutex.acquire()
    await until(() => !mutex.isAcquired, { what: 'the lock to expire' })
  })

  it('two objects with the same identifier are separate holders', async () => {
    const key = fixture.name()
    const make = () => new Mutex(fixture.client, key, { ...ONCE, identifier: 'worker 1 ~#' })
    const [one, two] = [make(), make()]
    expect([await one.tryAcquire(), await two.tryAcquire()]).toEqual([true, false])
    const semaphores = [1, 2, 3].map(
      () => new Semaphore(fixture.client, key, 2, { ...ONCE, identifier: 'same' }),
    )
    const taken = await Promise.all(semaphores.map((semaphore) => semaphore.tryAcquire()))
    expect(taken.filter(Boolean)).toHaveLength(2)
    // The identifier still takes the lock over.
    const takeover = { identifier: 'worker 1 ~#', acquiredExternally: true } as const
    const third = new Mutex(fixture.other(), key, takeover)
    expect(await third.tryAcquire()).toBe(true)
    await third.release()
    expect(await two.tryAcquire()).toBe(true)
  })

  it('an object gets a new identifier for each acquisition', async () => {
    const mutex = new Mutex(fixture.client, fixture.name())
    const { identifier } = mutex
    await mutex.acquire()
    expect(mutex.identifier).toBe(identifier)
    await mutex.release()
    await mutex.acquire()
    expect(mutex.identifier).not.toBe(identifier)
  })

  it('concurrent acquire calls on one object take only one permit', async () => {
    const key = fixture.name()
    const semaphore = new Semaphore(fixture.client, key, 2, ONCE)
    await Promise.all([semaphore.acquire(), semaphore.acquire()])
    await semaphore.release()
    const all = new compat.MultiSemaphore(fixture.client, key, 2, 2)
    await all.acquire()
    await all.release()
  })

  it('waiters are served in order', async () => {
    const key = fixture.name()
    const holder = new Mutex(fixture.client, key)
    await holder.acquire()
    const order: number[] = []
    const waits: Promise<void>[] = []
    for (const number of [1, 2, 3]) {
      const mutex = new Mutex(fixture.client, key)
      waits.push(
        mutex.acquire().then(() => {
          order.push(number)
          return mutex.release()
        }),
      )
      const queue = `{mutex:${key}}~line`
      await until(async () => (await fixture.client.zcard(queue)) === number, { what: 'the queue' })
    }
    await holder.release()
    await Promise.all(waits)
    expect(order).toEqual([1, 2, 3])
  })

  it('a waiter leaves the queue when its client quits', async () => {
    const key = fixture.name()
    await new Mutex(fixture.client, key, { lockTimeout: 600_000, refreshInterval: 0 }).acquire()
    const client = fixture.other()
    Object.assign(sharedHoldfast([client]).runtime, { closeTimeoutMs: 30_000 })
    const waiting = failure(new Mutex(client, key, { acquireTimeout: 60_000 }).acquire())
    const queued = () => fixture.client.zcard(`{mutex:${key}}~line`)
    await until(queued, { what: 'the waiter' })
    await client.quit()
    expect(await waiting).toMatchObject({ message: 'Connection is closed.' })
    await closeConnections([client])
    expect(await queued()).toBe(0)
  })

  it('invalid arguments are rejected', () => {
    const { client } = fixture
    expect(() => new Mutex(client, 'key', { lockTimeout: 5 })).toThrow('lockTimeout must be')
    expect(() => new Semaphore(client, 'key', 1.5)).toThrow('limit must be a whole number')
    expect(() => new compat.MultiSemaphore(client, 'key', 2, 3)).toThrow('permits must be')
    expect(() => new Mutex({} as Redis, 'key')).toThrow(TypeError)
    expect(() => new Mutex(client, 'k'.repeat(1024))).toThrow('name must be at most')
    expect(() => new compat.RedlockMutex([client, fixture.other()], 'key')).toThrow('A quorum has')
  })
})
