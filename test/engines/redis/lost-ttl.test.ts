// @module-tag redis

import { connect, type Holdfast, type Lease } from 'holdfast'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { timeoutErrorOf } from '../../support/timing.ts'
import { until } from '../../support/until.ts'

const KINDS: [string, (holdfast: Holdfast) => { acquire(options?: object): Promise<Lease> }][] = [
  ['mutex', (holdfast) => holdfast.mutex('m')],
  ['semaphore', (holdfast) => holdfast.semaphore('m', { capacity: 1 })],
]

/** By PERSIST, or by a copy that takes no TTLs along. */
describe('keys that lost their TTL', () => {
  let server: RunningServer
  const open: Holdfast[] = []
  const holdfast = async (options: object = {}): Promise<Holdfast> => {
    const made = await connect(server.url, options)
    open.push(made)
    return made
  }
  const keys = async (): Promise<string[]> => (await server.call('keys', '*')) as string[]
  const left = async (key: string): Promise<number> => Number(await server.call('pttl', key))
  /** Returns the keys that lost a TTL. */
  const persist = async (): Promise<string[]> => {
    const all = await keys()
    const changed = await Promise.all(all.map((key) => server.call('persist', key)))
    return all.filter((_, at) => changed[at] === 1)
  }
  const lasting = async (): Promise<string[]> => {
    const all = await keys()
    const ttls = await Promise.all(all.map(left))
    // The clock mark and the recovery record belong to no lock. They get their TTLs back with the
    // next grant and the next recovery check.
    return all.filter((key, at) => ttls[at] === -1 && !/~(clock|history)$/.test(key))
  }

  beforeAll(async () => {
    server = await startServer()
  })
  afterAll(() => server.stop())
  beforeEach(() => server.call('flushall'))
  afterEach(async () => {
    for (const each of open.splice(0)) await each.close()
  })

  it.each(KINDS)(
    'regain it with the next renewals, keeping the holder and the waiter: %s',
    async (_, of) => {
      const [a, b] = [await holdfast({ ttlMs: 1500 }), await holdfast({ ttlMs: 1500 })]
      const lease = await of(a).acquire()
      const next = of(b).acquire()
      await until(async () => (await a.inspect('m'))?.waiting === 1, { what: 'the waiter' })
      expect(await persist()).not.toEqual([])
      await until(async () => (await lasting()).length === 0, { what: 'every key to have a TTL' })
      expect(await left('holdfast:m')).toBeLessThanOrEqual(1500)
      expect(lease.held).toBe(true)
      expect(await lease.release()).toBe(true)
      expect((await next).fence).toBeGreaterThan(lease.fence)
    },
  )

  it('free the lock of a dead holder when its lease would have expired', async () => {
    const ttlMs = 3000
    const [a, b] = [await holdfast(), await holdfast()]
    const dead = await a.mutex('m').acquire({ ttlMs, renew: false })
    await until(() => dead.remainingMs < ttlMs / 2, { what: 'half of the lease to go by' })
    await server.call('persist', 'holdfast:m')
    const next = b.mutex('m').acquire()
    const remainingMs = dead.remainingMs
    await until(async () => (await left('holdfast:m')) > 0, { what: 'the lock to have a TTL' })
    // Not another full TTL. The margin covers the latency of the first request.
    expect(await left('holdfast:m')).toBeLessThan(remainingMs + ttlMs / 4)
    await next
    expect(dead.held).toBe(false)
  })

  it.each(KINDS)(
    'free the lock of a dead holder even if every key lost its TTL: %s',
    async (_, of) => {
      const [a, b] = [await holdfast(), await holdfast()]
      const dead = await of(a).acquire({ ttlMs: 500, renew: false })
      await persist()
      await of(b).acquire({ timeoutMs: 5000 })
      expect(dead.held).toBe(false)
    },
  )

  it('free a lock after its minimum hold', async () => {
    const [a, b] = [await holdfast(), await holdfast()]
    const askedAt = performance.now()
    const lease = await a.mutex('m').acquire({ ttlMs: 300, minHoldMs: 800 })
    await lease.release()
    await server.call('persist', 'holdfast:m')
    await b.mutex('m').acquire({ timeoutMs: 5000 })
    expect(performance.now() - askedAt).toBeGreaterThan(750)
  })

  it('free a lock of version 0.1.0 no later than its fencing token key expires', async () => {
    const identity = 'a'.repeat(32)
    const record = `1700000000000000 ${identity} 1700000000000 0 0 {"host":"h","pid":1}`
    await server.call('set', 'holdfast:m', identity)
    await server.call('set', '{holdfast:m}~fence', record, 'px', 700)
    await (await holdfast()).mutex('m').acquire({ timeoutMs: 5000 })
  })

  it('are not confused with the keys of another program that never had one', async () => {
    const own = await holdfast({ prefix: '' })
    await (await own.mutex('m').acquire()).release()
    await server.call('set', 'm', 'theirs')
    expect(await own.mutex('m').tryAcquire()).toBeNull()
    expect(await timeoutErrorOf(own.mutex('m'), 600)).toMatchObject({
      code: 'HOLDFAST_ACQUIRE_TIMEOUT',
    })
    expect([await server.call('get', 'm'), await left('m')]).toEqual(['theirs', -1])
  })
})
