import { Mutex } from 'holdfast/redis-semaphore'
import { Redlock } from 'holdfast/redlock'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { block, TTL_MS } from '../engines/contract/busy-process.ts'
import { RedisFixture } from './fixture.ts'

let fixture: RedisFixture
beforeAll(async () => {
  fixture = await RedisFixture.start()
})
afterAll(() => fixture.stop())

/** The first call to get its lock blocks until the grants of the others have expired. */
async function batch(call: (work: () => void) => Promise<unknown>): Promise<void> {
  await call(() => undefined)
  let started = 0
  const work = () => block(started++ === 0 ? TTL_MS + 100 : 0)
  await Promise.allSettled([call(work), call(work), call(work)])
}

it('starts each Redlock routine under its lock, with a current signal', async () => {
  const redlock = new Redlock([fixture.client], { retryCount: -1 })
  const aborted: boolean[] = []
  await batch((work) =>
    redlock.using([fixture.name()], TTL_MS, async (signal) => {
      work()
      aborted.push(signal.aborted && signal.error !== undefined)
    }),
  )
  expect(aborted).toEqual([false, true, false, false])
})

it('resolves Redlock.acquire only with a valid lock', async () => {
  const redlock = new Redlock([fixture.client], { retryCount: -1 })
  const valid: boolean[] = []
  await batch(async (work) => {
    const lock = await redlock.acquire([fixture.name()], TTL_MS)
    valid.push(lock.expiration > Date.now())
    work()
  })
  expect(valid).toEqual([true, true, true, true])
})

it('resolves acquire of redis-semaphore only with a valid lock', async () => {
  const valid: boolean[] = []
  await batch(async (work) => {
    const mutex = new Mutex(fixture.client, fixture.name(), {
      lockTimeout: TTL_MS,
      onLockLost() {},
    })
    await mutex.acquire()
    valid.push(mutex.isAcquired)
    work()
    await mutex.release()
  })
  expect(valid).toEqual([true, true, true, true])
})
