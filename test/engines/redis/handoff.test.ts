// @module-tag redis

import {
  connect,
  createHoldfast,
  type EngineError,
  type Holdfast,
  type HoldfastOptions,
  type Lease,
} from 'holdfast'
import { redis } from 'holdfast/redis'
import { Redis } from 'ioredis'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { GlideClient } from '../../support/clients/glide.ts'
import { pollingWaiters, timesRun } from '../../support/clients/holdfasts.ts'
import { waitForPolls } from '../../support/servers/polls.ts'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { describeServers } from '../../support/servers/servers-under-test.ts'
import { timeoutErrorOf, withStallWindows } from '../../support/timing.ts'
import { until } from '../../support/until.ts'

describeServers('a handoff', (name) => {
  let server: RunningServer
  const open: AsyncDisposable[] = []

  beforeEach(async () => {
    server = await startServer({ server: name })
  })
  afterEach(async () => {
    for (const each of open.splice(0).reverse()) await each[Symbol.asyncDispose]()
    await server.stop()
  })

  async function holdfast(url = server.url, options: HoldfastOptions = {}): Promise<Holdfast> {
    const own = await connect(url, options)
    open.push(own)
    return own
  }

  async function waiting(own: Holdfast, count: number): Promise<void> {
    await until(async () => (await own.inspect('m'))?.waiting === count, { what: 'the waiters' })
  }

  it('reaches a waiter whose queue entry was lost and restored, without another poll', async () => {
    const [a, b] = [await holdfast(), await holdfast()]
    const calls = async () => callsOf(await server.cli('info', 'commandstats'), 'evalsha')
    await a.mutex('m').acquire({ ttlMs: 60_000 })
    const waits = new Promise((resolve) => b.on('waiting', resolve))
    const lease = b.mutex('m').acquire()
    await waits
    await server.call('flushall')
    const again = await a.mutex('m').acquire({ ttlMs: 60_000 })
    await waiting(a, 1)
    await until(async () => (await timesRun(server, 'publish')) >= 2, { what: 'both probes' })
    const before = await calls()
    await again.release()
    await lease
    // Only the release: the waiter sent nothing.
    expect((await calls()) - before).toBe(1)
  })

  it('uses the release reply instead of a message if the waiter is in the same process', async () => {
    const [a, b] = [await holdfast(), await holdfast()]
    const published = () => timesRun(server, 'publish')
    let lease = await a.mutex('m').acquire()
    const own = a.mutex('m').acquire()
    await waiting(a, 1)
    const other = b.mutex('m').acquire()
    await waiting(a, 2)
    // Each new subscription is probed once directly, and once from a script.
    await until(async () => (await published()) === 4, { what: 'both to listen' })
    await until(async () => (await pollingWaiters(server, 'm')) === 0, { what: 'their channels' })
    await lease.release()
    lease = await own
    expect(await published()).toBe(4)
    await lease.release()
    lease = await other
    // One probe and one grant.
    expect(await published()).toBe(6)
  })

  it('works without permission to publish', async () => {
    await server.call('acl', 'setuser', 'quiet', 'on', '>pw', '~*', '+@all', 'resetchannels')
    const url = server.url.replace('redis://', 'redis://quiet:pw@')
    const [a, b] = [await holdfast(url), await holdfast(url)]
    const lease = await a.mutex('m').acquire()
    // The waiter gets no notifications, but still knows that the lock is held.
    expect(await timeoutErrorOf(b.mutex('m'), 100)).toMatchObject({
      code: 'HOLDFAST_ACQUIRE_TIMEOUT',
    })
    const next = b.mutex('m').acquire()
    await waiting(a, 1)
    const before = await timesRun(server, 'evalsha')
    // Based on the TTL alone, it would poll every three seconds.
    await until(async () => (await timesRun(server, 'evalsha')) >= before + 10, {
      what: 'frequent polls',
    })
    expect(await lease.release()).toBe(true)
    expect((await next).held).toBe(true)
  })

  it.each([
    ['ioredis', async (port: number) => new Redis({ port })],
    [
      'GLIDE',
      (port: number) => GlideClient.createClient({ addresses: [{ host: '127.0.0.1', port }] }),
    ],
  ])('stays cheap if each request has its own Holdfast instance: %s', async (_, make) => {
    const client = await make(server.port)
    const all = Array.from({ length: 50 }, () => createHoldfast({ engine: redis(client) }))
    await server.call('config', 'resetstat')
    let inside = 0
    await Promise.all(all.map((each) => each.mutex('m').run(() => void inside++)))
    expect(inside).toBe(50)
    // Two probes for each waiter's subscription, and two messages for its grant.
    expect(await timesRun(server, 'publish')).toBeLessThan(50 * 7)
    const [kept, ...others] = all
    await Promise.all(others.map((each) => each.close()))
    await until(async () => ((await server.call('pubsub', 'channels')) as unknown[]).length <= 1, {
      what: 'the channels of closed ones to go',
    })
    await kept?.close()
    if ('disconnect' in client) client.disconnect()
    else client.close()
  })

  it('keeps the queue keys only as long as there are waiters', async () => {
    const own = await holdfast(server.url, { ttlMs: 60_000 })
    const queueKey = '{holdfast:m}~line'
    const parts = [queueKey, '{holdfast:m}~alive', '{holdfast:m}~places']
    const ttls = () => Promise.all(parts.map((key) => server.call('pttl', key)))
    const fresh = Array.from(parts, () => expect.toSatisfy((ms: number) => ms > 40_000))
    let lease = await own.mutex('m').acquire()
    const next: Promise<Lease>[] = []
    for (let count = 1; count <= 3; count++) {
      next.push(own.mutex('m').acquire())
      await waiting(own, count)
      expect(await ttls()).toEqual(fresh)
    }
    // As if they had joined long ago.
    for (const each of (await server.call('zrange', queueKey, 0, -1)) as string[]) {
      await server.call('zincrby', queueKey, -16e6, each)
    }
    for (const key of parts) await server.call('pexpire', key, 20_000)
    next.push(own.mutex('m').acquire())
    await waiting(own, 4)
    expect(await ttls()).toEqual(fresh)
    for (const each of next) {
      await lease.release()
      lease = await each
    }
    expect(await server.call('exists', ...parts)).toBe(0)
  })

  it('leaves no key without a TTL after a queue key was evicted', async () => {
    const own = await holdfast(server.url, { ttlMs: 60_000 })
    const [queueKey, alive] = ['{holdfast:m}~line', '{holdfast:m}~alive']
    // Subscribe first: a subscribed waiter stops polling, and a poll would restore the TTLs.
    const other = await own.mutex('other').acquire()
    const [received, secondWaiter] = [own.mutex('other').acquire(), own.mutex('other').acquire()]
    await until(async () => (await own.inspect('other'))?.waiting === 2, { what: 'the waiters' })
    await other.release()
    const held = [await received, await own.mutex('m').acquire()]
    const next = [own.mutex('m').acquire()]
    await until(async () => (await server.call('zcard', queueKey)) === 1, {
      what: 'the first waiter',
    })
    await server.call('del', alive)
    next.push(own.mutex('m').acquire())
    await until(async () => (await server.call('zcard', queueKey)) === 2, {
      what: 'the second one',
    })
    expect(Number(await server.call('pttl', alive))).toBeGreaterThan(0)
    for (const each of held) await each.release()
    for (const each of [secondWaiter, ...next]) await (await each).release()
  })

  it('increases the fencing token even if the last one is ahead of the clock', async () => {
    const own = await holdfast()
    const lease = await own.mutex('m').acquire()
    const next = own.mutex('m').acquire()
    await waiting(own, 1)
    const ahead = lease.fence + 3_600_000_000
    const record = (await server.call('get', '{holdfast:m}~fence')) as string
    await server.call('set', '{holdfast:m}~fence', record.replace(/^\d+/, `${ahead}`))
    await lease.release()
    expect((await next).fence).toBe(ahead + 1)
  })

  it.each([
    ['is silent', ['zadd', '{holdfast:m}~alive', 'xx', 1]],
    ['has lost its record', ['hdel', '{holdfast:m}~places']],
  ])('skips a waiter that %s, which then rejoins the queue', async (_, spoil) => {
    await withStallWindows(async ({ scale, openWindow }) => {
      await using own = await holdfast(server.url, { ttlMs: 1500 * scale })
      const lease = await own.mutex('m').acquire()
      const order: string[] = []
      const waits = (who: string): Promise<boolean> =>
        own
          .mutex('m')
          .acquire()
          .then((won) => {
            order.push(who)
            return won.release()
          })
      const first = waits('first')
      await waiting(own, 1)
      const [front = ''] = (await server.call('zrange', '{holdfast:m}~line', 0, 0)) as string[]
      const second = waits('second')
      await waiting(own, 2)
      // Right after a renewal: the next one would find out before the release does.
      const renewed = () => server.call('zscore', '{holdfast:m}~alive', front)
      const beforeRenewal = openWindow(200 * scale)
      const before = await renewed()
      await until(async () => (await renewed()) !== before, { what: 'a renewal' })
      await server.call(...(spoil as [string]), front)
      await lease.release()
      await Promise.all([first, second])
      await beforeRenewal(() => expect(order).toEqual(['second', 'first']))
    })
  })

  it('notifies the waiter that becomes first when the one ahead of it cancels', async () => {
    const own = await holdfast(server.url, { ttlMs: 60_000 })
    await server.call('set', 'holdfast:m', 'foreign', 'px', 600_000)
    const controller = new AbortController()
    const first = own.mutex('m').acquire({ signal: controller.signal })
    await waiting(own, 1)
    const second = own.mutex('m').acquire()
    await waiting(own, 2)
    controller.abort()
    await expect(first).rejects.toThrow()
    await waiting(own, 1)
    // A waiter that does not know that it is first polls only every 3.3 s.
    await waitForPolls(server)
    await server.call('del', 'holdfast:m')
    await second
  })

  it('with handover needs few commands, and reserves its fencing tokens on the server', async () => {
    const [a, b] = [await holdfast(), await holdfast()]
    const passing = a.mutex('m', { handover: { passes: 100, withinMs: 60_000 } })
    const first = await passing.acquire({ ttlMs: 60_000 })
    const fences: number[] = []
    const runs = Array.from({ length: 300 }, () =>
      passing.run(({ fence }) => fences.push(fence), { ttlMs: 60_000 }),
    )
    const before = await timesRun(server, 'evalsha')
    await first.release()
    await Promise.all(runs)
    expect((await timesRun(server, 'evalsha')) - before).toBeLessThanOrEqual(30)
    const after = await b.mutex('m').acquire()
    expect(new Set(fences).size).toBe(300)
    expect([first.fence, ...fences, after.fence]).toEqual(
      [first.fence, ...fences, after.fence].toSorted((x, y) => x - y),
    )
  })

  it('of one lock is not affected by the corrupt keys of another', async () => {
    const own = await holdfast()
    const received: EngineError[] = []
    own.on('jeopardy', ({ lease, error }) => {
      if (lease.name === 'good') received.push(error as EngineError)
    })
    const good = await own.mutex('good').acquire({ ttlMs: 4000 })
    const bad = await own.mutex('bad').acquire({ ttlMs: 4000 })
    await server.call('del', '{holdfast:bad}~fence')
    await server.call('rpush', '{holdfast:bad}~fence', 'x')
    await until(() => bad.state === 'lost', { what: 'the broken lock to be lost' })
    expect(good.state).toBe('held')
    expect(received).toEqual([])
  })
})

function callsOf(stats: string, command: string): number {
  return Number(new RegExp(`cmdstat_${command}:calls=(\\d+)`).exec(stats)?.[1] ?? 0)
}
