// @module-tag redis

import { createHoldfast, type Lease } from 'holdfast'
import { redis } from 'holdfast/redis'
import { Redis } from 'ioredis'
import { createClient } from 'redis'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { NOTICE_LOCK } from '../../../src/core/contract/notice.ts'
import {
  clients,
  loadScripts,
  mustAcquire,
  type Opened,
  open,
  pollingWaiters,
  type Settings,
  script,
} from '../../support/clients/holdfasts.ts'
import { type Proxy, startProxy } from '../../support/network/proxy.ts'
import { seed } from '../../support/random.ts'
import { describeRepeats } from '../../support/repeats.ts'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { watch } from '../../support/simulation/rig.ts'
import { withStallWindows } from '../../support/timing.ts'
import { until } from '../../support/until.ts'

const LONG_MS = 120_000

let server: RunningServer
beforeAll(async () => {
  server = await startServer()
})
afterAll(() => server.stop())
beforeEach(async () => {
  await server.call('flushall')
  await loadScripts(server)
})

const waits = async ({ events }: Opened, times = 1): Promise<void> => {
  const joined = () => events.filter((each) => each.startsWith('waiting: ')).length >= times
  await until(joined, { what: `${times} to wait` })
}

describeRepeats(clients, 'grant notifications through %s', (clientKind) => {
  let proxy: Proxy
  let ends: Opened[]
  beforeEach(async () => {
    proxy = await startProxy({ targetPort: server.port })
    ends = []
  })
  afterEach(async () => {
    proxy.heal({ stuck: 'drop' })
    for (const one of ends) await one[Symbol.asyncDispose]()
    await proxy.stop()
  })
  const opened = async (port: number, settings: Settings = {}): Promise<Opened> => {
    const one = await open(clientKind, { port }, settings)
    ends.push(one)
    return one
  }

  it('reach every Holdfast instance in a process without polling', async () => {
    // A stuck poll drops its connection, after which failover protection would verify each grant.
    const settings = { ttlMs: LONG_MS, afterFailover: 'grant' } as const
    const holder = await opened(server.port, settings)
    const [one, two] = [await opened(proxy.port, settings), await opened(proxy.port, settings)]
    // From here on, polling cannot find a grant.
    proxy.blackHole('requests', script('renew'))
    for (const waiter of [one, two, one]) {
      const lease = await mustAcquire(holder.holdfast, 'job')
      const before = waiter.events.filter((each) => each.startsWith('waiting: ')).length
      const next = waiter.holdfast.mutex('job').acquire()
      await waits(waiter, before + 1)
      await lease.release()
      expect(await (await next).release()).toBe(true)
    }
  })

  it.each([
    [
      'a third of them is lost',
      (chance: number) => proxy.dropMessages({ probability: 1 / 3, seed: chance }),
    ],
    ['all of them are lost', () => proxy.dropMessages()],
    [
      'they vanish in a black hole',
      () => proxy.blackHole('both', ({ args }) => args[0] === 'message'),
    ],
  ])('fall back to polling and keep the queue order when %s', async (_, begin) => {
    await withStallWindows(async ({ scale, openWindow }) => {
      proxy.heal({ stuck: 'drop' })
      for (const one of ends.splice(0)) await one[Symbol.asyncDispose]()
      await server.call('flushall')
      const settings = { ttlMs: 900 * scale, commandTimeoutMs: 300 * scale }
      const holder = await opened(server.port, { ttlMs: LONG_MS })
      const waiters = [await opened(proxy.port, settings), await opened(proxy.port, settings)]
      const lease = await mustAcquire(holder.holdfast, 'job')
      const order: number[] = []
      const fences = [lease.fence]
      const beforeExpiry = openWindow(250 * scale)
      const served: Promise<void>[] = []
      for (let turn = 0; turn < 6; turn += 1) {
        const waiter = waiters[turn % 2] as Opened
        const run = waiter.holdfast.mutex('job').run((granted) => {
          order.push(turn)
          fences.push(granted.fence)
        })
        run.catch(() => {})
        served.push(run)
        await waits(waiter, Math.floor(turn / 2) + 1)
      }
      begin(seed(import.meta.url))
      await lease.release()
      await Promise.allSettled(served)
      expect(fences).toEqual([...new Set(fences)].sort((a, b) => a - b))
      await beforeExpiry(async () => {
        await Promise.all(served)
        expect(order).toEqual([0, 1, 2, 3, 4, 5])
        for (const { events } of waiters)
          expect(events.filter((each) => each.startsWith('lost'))).toEqual([])
      })
    })
  })

  it('that are missed while the subscription is killed do not delay the waiter', async () => {
    const settings = { ttlMs: LONG_MS }
    const holder = await opened(server.port, settings)
    const waiter = await opened(proxy.port, settings)
    const subscribed = async () => (await server.call('pubsub', 'channels')) as string[]
    let lease = await mustAcquire(holder.holdfast, 'job')
    for (let round = 0; round < 3; round += 1) {
      const next = watch(waiter.holdfast.mutex('job').acquire())
      await waits(waiter, round + 1)
      await until(async () => (await subscribed()).length === 1, { what: 'the subscription' })
      await server.call('client', 'kill', 'type', 'pubsub')
      await lease.release()
      // The next poll that keeps the queue entry alive is more than three seconds away.
      await until(() => next.settled, { what: 'a poll after resubscribing', timeoutMs: 2500 })
      lease = next.value as Lease
      await until(async () => (await subscribed()).length === 1, { what: 'a new subscription' })
    }
    expect(proxy.counters.connections).toBe(2 + 3)
  })

  it('do not cost a waiter its queue position if they cannot reach it', async () => {
    const settings = { ttlMs: LONG_MS, commandTimeoutMs: 10_000, connectTimeoutMs: 10_000 }
    const holder = await opened(server.port, settings)
    const unsubscribed = await opened(proxy.port, settings)
    const other = await opened(server.port, settings)
    const lease = await mustAcquire(holder.holdfast, 'job')
    const order: string[] = []
    const join = async (label: string, one: Opened, times: number) => {
      const call = one.holdfast.mutex('job', { label }).acquire()
      void call.then(() => order.push(label))
      await waits(one, times)
      return await Promise.resolve({ call })
    }
    const polling = (count: number) =>
      until(async () => (await pollingWaiters(server, 'job')) === count, { what: 'the channels' })
    const first = await join('first', unsubscribed, 1)
    await polling(0)
    const second = await join('second', other, 1)
    const third = await join('third', unsubscribed, 2)
    const fourth = await join('fourth', other, 2)
    await polling(0)
    await proxy.refuse()
    // The older subscription is that of the first waiter.
    const ids = (await server.cli('client', 'list', 'type', 'pubsub')).match(/(?<=^id=)\d+/gm)
    await server.call('client', 'kill', 'id', ids?.[0] ?? '')
    await polling(2)
    await lease.release()
    await Promise.race([first.call, second.call])
    expect(order).toEqual(['first'])
    await proxy.accept()
    await polling(0)
    for (const { call } of [first, second, third, fourth]) await (await call).release()
    expect(order).toEqual(['first', 'second', 'third', 'fourth'])
  })
})

describe('ten thousand holders and waiters in one process', () => {
  it('need two connections and one channel, and are all served', async () => {
    const settings = { ttlMs: 60_000, commandTimeoutMs: 10_000, requestTimeoutMs: 20_000 }
    await using holder = await open('a URL', { port: server.port }, settings)
    await using waiter = await open('ioredis', { port: server.port }, settings)
    const names = Array.from({ length: 5000 }, (_, index) => `job ${index}`)
    const leases = await Promise.all(names.map((name) => mustAcquire(holder.holdfast, name)))
    const calls = names.map((name) => waiter.holdfast.mutex(name).acquire())
    const grants: Promise<Lease[]> = Promise.all(calls)
    const joined = () => waiter.events.length >= names.length
    await until(joined, { what: 'all to wait', timeoutMs: 120_000 })

    expect(await server.call('pubsub', 'channels')).toHaveLength(1)
    const connections = (await server.cli('client', 'list')).trim().split('\n')
    const channels = connections.filter((line) => !/ sub=0 /.test(line))
    // The waiter's two connections, the holder's command connection, and CLIENT LIST itself.
    expect([connections.length, channels.length]).toEqual([4, 1])

    const released = await Promise.all(leases.map((lease) => lease.release()))
    expect(released.every(Boolean)).toBe(true)
    const granted = await grants
    expect(granted.every((lease) => lease.held)).toBe(true)
    await Promise.all(granted.map((lease) => lease.release()))
    // On a slow machine, the calls cause a notice, which is withdrawn at the publisher's next round.
    const keys = async () => (await server.call('keys', 'holdfast:*')) as string[]
    expect((await keys()).filter((key) => key !== `holdfast:${NOTICE_LOCK}`)).toEqual([])
    await until(async () => (await keys()).length === 0, { what: 'the notice to be withdrawn' })
  })
})

describe('locks on a client that the application keeps busy', () => {
  const users = [
    {
      title: 'ioredis',
      make: async () => {
        const client = new Redis({ host: '127.0.0.1', port: server.port, lazyConnect: true })
        await client.connect()
        const run = (name: string, ...args: string[]): Promise<unknown> => client.call(name, args)
        return { engine: () => redis(client), run, close: () => client.disconnect() }
      },
    },
    {
      title: 'node-redis',
      make: async () => {
        const client = createClient({ socket: { host: '127.0.0.1', port: server.port } })
        await client.connect()
        const run = (...args: string[]): Promise<unknown> => client.sendCommand(args)
        return { engine: () => redis(client), run, close: () => client.destroy() }
      },
    },
  ]

  it.each(users)('are acquired, renewed and handed off through $title', async ({ make }) => {
    const user = await make()
    const [one, two] = [user.engine(), user.engine()].map((engine) =>
      createHoldfast({ engine, ttlMs: LONG_MS }),
    ) as [ReturnType<typeof createHoldfast>, ReturnType<typeof createHoldfast>]
    const handOver = async () => {
      const lease = await mustAcquire(one, 'job')
      await lease.renew()
      const waiting = new Promise((resolve) => two.on('waiting', resolve))
      const next = two.mutex('job').acquire({ timeoutMs: 10_000 })
      await waiting
      expect(await lease.release()).toBe(true)
      expect(await (await next).release()).toBe(true)
    }
    const blocked = watch(user.run('blpop', 'nothing', '0'))
    await handOver()
    expect(blocked.settled).toBe(false)
    await server.call('rpush', 'nothing', 'go')
    await until(() => blocked.settled, { what: 'the client to be free' })

    await user.run('multi')
    await user.run('set', 'mine', '1')
    await handOver()
    expect(await user.run('exec')).toEqual(['OK'])

    let busy = true
    const pipeline = async () => {
      while (busy) {
        const calls = Array.from({ length: 500 }, () => user.run('set', 'mine', '2'))
        await Promise.all(calls)
      }
    }
    const traffic = Promise.all([pipeline(), pipeline(), pipeline()])
    await handOver()
    busy = false
    await traffic
    await Promise.all([one.close(), two.close()])
    expect(await user.run('ping')).toBe('PONG')
    user.close()
  })
})
