// @module-tag redis
import * as compat from 'holdfast/redis-semaphore'
import { Redis } from 'ioredis'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { startProxy } from '../../support/network/proxy.ts'
import { startServer } from '../../support/servers/servers.ts'
import { failure, RedisFixture } from '../fixture.ts'
import { originalSemaphore as original } from '../originals.ts'
import { programs } from './programs.ts'

const ONCE = { acquireAttemptsLimit: 1 }

describe('holdfast/redis-semaphore and redis-semaphore', () => {
  let fixture: RedisFixture

  beforeAll(async () => {
    fixture = await RedisFixture.start()
  })

  afterAll(async () => {
    await fixture.stop()
  })

  it.each(Object.entries(programs))('%s in the same way', async (_, program) => {
    const key = fixture.name()
    const { client } = fixture
    const expected = await program({ fixture, client, key, library: original })
    await client.flushall()
    expect(await program({ fixture, client, key, library: compat })).toEqual(expected)
  })

  it.each([
    ['the original', original],
    ['the compatibility layer', compat],
  ] as const)(
    '%s throws TimeoutError if the timeout is shorter than a round trip',
    async (_, library) => {
      const slow = await startProxy({ targetPort: fixture.server.port })
      const client = new Redis(slow.port, '127.0.0.1')
      await client.ping()
      slow.delay({ replyMs: 100 })
      const name = fixture.name()
      const mutex = new library.Mutex(client, name, { acquireTimeout: 50 })
      await fixture.client.set(`mutex:${name}`, 'somebody')
      await expect(mutex.acquire()).rejects.toThrow(library.TimeoutError)
      client.disconnect()
      await slow.stop()
    },
  )

  it('exclude each other on the same mutex, in both directions', async () => {
    const key = fixture.name()
    const old = new original.Mutex(fixture.client, key, ONCE)
    const ours = new compat.Mutex(fixture.client, key)
    await old.acquire()
    expect(await new compat.Mutex(fixture.client, key, ONCE).tryAcquire()).toBe(false)
    const waiting = ours.acquire()
    await old.release()
    await waiting
    expect(await old.tryAcquire()).toBe(false)
    await ours.release()
    expect(await old.tryAcquire()).toBe(true)
    await old.release()
  })

  it.each([
    ['the original to the compatibility layer', original, compat],
    ['the compatibility layer to the original', compat, original],
  ] as const)('transfer a mutex from %s', async (_, from, to) => {
    const key = fixture.name()
    const scheduler = new from.Mutex(fixture.client, key, { refreshInterval: 0 })
    await scheduler.acquire()
    const { identifier } = scheduler
    const handler = new to.Mutex(fixture.client, key, { identifier, acquiredExternally: true })
    await handler.acquire()
    expect(handler.isAcquired).toBe(true)
    await handler.release()
    expect(await fixture.client.exists(`mutex:${key}`)).toBe(0)
  })

  it('reject each other’s semaphores, which are stored differently', async () => {
    const [one, two] = [fixture.name(), fixture.name()]
    const old = new original.Semaphore(fixture.client, one, 2, ONCE)
    await old.acquire()
    const mine = await failure(new compat.Semaphore(fixture.client, one, 2, ONCE).acquire())
    expect(mine).toMatchObject({ name: 'ShapeError', message: expect.stringContaining('zset') })
    await old.release()
    const ours = new compat.Semaphore(fixture.client, two, 2, ONCE)
    await ours.acquire()
    const theirs = await failure(new original.Semaphore(fixture.client, two, 2, ONCE).acquire())
    expect(theirs.message).toContain('WRONGTYPE')
    await ours.release()
    const back = new original.Semaphore(fixture.client, two, 2, ONCE)
    expect(await back.tryAcquire()).toBe(true)
    await back.release()
  })

  it('exclude each other on several servers', async () => {
    const servers = await Promise.all([1, 2, 3].map(() => startServer()))
    const connectAll = () => servers.map(({ port }) => new Redis(port, '127.0.0.1'))
    const [some, others] = [connectAll(), connectAll()]
    try {
      const old = new original.RedlockMutex(some, 'key', { acquireTimeout: 300 })
      const ours = new compat.RedlockMutex(others, 'key', ONCE)
      await old.acquire()
      expect(await ours.tryAcquire()).toBe(false)
      await old.release()
      await ours.acquire()
      expect(ours.isAcquired).toBe(true)
      expect(await old.tryAcquire()).toBe(false)
      const { identifier } = ours
      const successor = new compat.RedlockMutex(some, 'key', {
        identifier,
        acquiredExternally: true,
      })
      expect(await successor.tryAcquire()).toBe(true)
      await successor.release()
      await old.acquire()
      await old.release()
    } finally {
      for (const client of [...some, ...others]) client.disconnect()
      await Promise.all(servers.map((server) => server.stop()))
    }
  })
})
