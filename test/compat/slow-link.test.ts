// @module-tag redis
import * as semaphores from 'holdfast/redis-semaphore'
import * as redlocks from 'holdfast/redlock'
import { Redis } from 'ioredis'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type Proxy, startProxy } from '../support/network/proxy.ts'
import { failure, RedisFixture } from './fixture.ts'
import { originalRedlock, originalSemaphore } from './originals.ts'

const LIBRARIES = [
  ['compatibility layers', semaphores, redlocks],
  ['original packages', originalSemaphore, originalRedlock],
] as const

describe.each(LIBRARIES)('the %s, if a round trip exceeds the retry budget,', (_, ...modules) => {
  const [{ Mutex }, { default: Redlock, ResourceLockedError }] = modules
  let fixture: RedisFixture
  let proxy: Proxy
  let client: Redis

  beforeAll(async () => {
    fixture = await RedisFixture.start()
    proxy = await startProxy({ targetPort: fixture.server.port })
    proxy.delay({ replyMs: 50 })
    client = new Redis(proxy.port, '127.0.0.1')
  })

  afterAll(async () => {
    client.disconnect()
    await proxy.stop()
    await fixture.stop()
  })

  it.each([{ acquireAttemptsLimit: 3 }, { acquireTimeout: 25 }])(
    'grant a free mutex and refuse a held one with %o',
    async (options) => {
      const key = fixture.name()
      const tryAcquire = () =>
        new Mutex(client, key, { ...options, refreshInterval: 0 }).tryAcquire()
      expect([await tryAcquire(), await tryAcquire()]).toEqual([true, false])
    },
  )

  it.each([1, 3])('grant %d free redlock resources and refuse held ones', async (length) => {
    const redlock = new Redlock([client], { retryCount: 1, retryDelay: 10 })
    const resources = Array.from({ length }, () => fixture.name())
    await redlock.acquire(resources, 60_000)
    expect(await fixture.client.exists(resources)).toBe(length)
    const error = (await failure(redlock.acquire(resources, 60_000))) as redlocks.ExecutionError
    const stats = await error.attempts[0]
    expect(stats?.votesAgainst.get(client)).toBeInstanceOf(ResourceLockedError)
  })
})
