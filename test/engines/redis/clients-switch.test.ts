// @module-tag full
// @module-tag redis

import type { LookupFunction } from 'node:net'
import { connect, createHoldfast, type Holdfast } from 'holdfast'
import { redis } from 'holdfast/redis'
import { withTimeWindows } from 'holdfast/testing'
import { createClient } from 'redis'
import { afterEach, describe, expect, it } from 'vitest'
import type { Clock } from '../../../src/core/contract/clock.ts'
import type { TransportOptions } from '../../../src/engines/redis/clients/base/transport.ts'
import { transportFor } from '../../../src/engines/redis/clients/detect.ts'
import { systemClock } from '../../../src/system/clock.ts'
import { GlideClusterClient } from '../../support/clients/glide.ts'
import { Failures } from '../../support/load/failures.ts'
import { type Proxy, startProxy } from '../../support/network/proxy.ts'
import { startCluster } from '../../support/servers/cluster.ts'
import { type Pair, type PairOptions, type Switch, startPair } from '../../support/servers/roles.ts'
import type { RunningServer } from '../../support/servers/servers.ts'
import { untilReplicated } from '../../support/servers/servers.ts'
import { inStallWindow, withStallWindows } from '../../support/timing.ts'
import { until } from '../../support/until.ts'
import { clientKinds, type OpenTransport, openTransport } from './clients-support.ts'

/** More calls than this in flight mean that the machine cannot sustain the rate. */
const MOST_AT_ONCE = 100

/** Makes `perSecond` calls a second until it is ended, and counts the grants. */
function load(holdfast: Holdfast, perSecond: number): { granted: number; end(): Promise<void> } {
  const state = { granted: 0, end: async () => {} }
  const calls = new Set<Promise<void>>()
  const failures = new Failures()
  let count = 0
  const call = async (): Promise<void> => {
    const lease = await holdfast.mutex(`load ${(count += 1)}`).tryAcquire()
    if (lease) state.granted += 1
    await lease?.release()
  }
  const startedAt = performance.now()
  let made = 0
  const timer = setInterval(() => {
    for (const due = ((performance.now() - startedAt) * perSecond) / 1000; made < due; made += 1) {
      if (calls.size >= MOST_AT_ONCE) continue
      const called: Promise<void> = call()
        .catch(failures.add)
        .finally(() => calls.delete(called))
      calls.add(called)
    }
  }, 5)
  state.end = async () => {
    clearInterval(timer)
    await Promise.all(calls)
    expect(failures.except('HOLDFAST_ENGINE_FAILED')).toEqual({})
  }
  return state
}

/** A minute passes in `scale` seconds. */
const fastClock = (scale: number): Clock => ({
  now: () => (systemClock.now() * 60) / scale,
  setTimer: (action, delayMs) => systemClock.setTimer(action, (delayMs * scale) / 60),
})

const listens = async (server: RunningServer, pattern: string): Promise<boolean> =>
  (await server.cli('pubsub', 'channels', pattern)) !== ''

const started: Pair[] = []
async function start(options: PairOptions = {}): Promise<Pair> {
  const pair = await startPair(options)
  started.push(pair)
  return pair
}
afterEach(async () => {
  for (const pair of started.splice(0)) await pair.stop()
})

/** A transport for each client, subscribed to a channel named after that client. */
async function openAll(pair: Pair, options: Partial<TransportOptions> = {}) {
  const messages: string[] = []
  const ports = new Map<string, OpenTransport>()
  for (const kind of clientKinds) {
    const transport = await openTransport(kind, { port: pair.front.port }, options)
    transport.subscribe(kind.title, {
      message: (text) => messages.push(text),
      ready() {},
      broken() {},
    })
    await transport.command('ping', [], { timeoutMs: 300_000 })
    ports.set(kind.title, transport)
  }
  const listenAt = async (server: RunningServer): Promise<void> => {
    for (const title of ports.keys()) {
      await until(() => listens(server, title), { what: `${title} to listen at ${server.port}` })
    }
  }
  await listenAt(pair.primary)
  return {
    messages,
    ports,
    listenAt,
    async [Symbol.asyncDispose]() {
      for (const transport of ports.values()) await transport[Symbol.asyncDispose]()
    },
  }
}

describe('in a planned switchover', () => {
  it.each([0, 3000])(
    'a holder keeps its lease and two waiters their order at %d calls per second',
    async (perSecond) => {
      const pair = await start()
      pair.front.delay({ requestMs: 1, replyMs: 1 })
      await using holder = await connect(pair.url, { ttlMs: 3000 })
      await using waiter = await connect(pair.url, { ttlMs: 3000 })
      const lease = await holder.mutex('held').acquire()
      const order: number[] = []
      const waits = [1, 2].map(async (each) => {
        const next = await waiter.mutex('held').acquire()
        order.push(each)
        await next.release()
        return next.fence
      })
      await until(async () => (await pair.primary.call('zcard', '{holdfast:held}~line')) === 2, {
        what: 'both to wait',
      })
      const busy = load(holder, perSecond)
      if (perSecond > 0) await until(() => busy.granted > 20, { what: 'the load' })
      await pair.switchRoles()

      const before = busy.granted
      const left = async () => Number(await pair.primary.call('pttl', 'holdfast:held'))
      let previous = await left()
      const hasRisen = async (): Promise<boolean> => {
        const earlier = previous
        previous = await left()
        return previous > earlier
      }
      await until(hasRisen, { what: 'a renewal at the new primary' })
      if (perSecond > 0) await until(() => busy.granted > before + 20, { what: 'new grants' })
      expect(lease.held).toBe(true)
      await until(() => listens(pair.primary, 'holdfast:grants:*'), {
        what: 'the waiters to listen there',
      })
      expect(await lease.release()).toBe(true)
      const fences = await Promise.all(waits)
      expect(Math.min(...fences)).toBeGreaterThan(lease.fence)
      expect(order).toEqual([1, 2])
      await busy.end()
    },
  )

  it('every client resubscribes on the new primary without a command to trigger it', async () => {
    const pair = await start()
    await using all = await openAll(pair)
    await pair.switchRoles()
    await all.listenAt(pair.primary)
    for (const [channel, transport] of all.ports) {
      expect(await transport.run('set', 'a', channel)).toBe('OK')
      await pair.primary.call('publish', channel, `for ${channel}`)
      await until(() => all.messages.includes(`for ${channel}`), { what: 'the message' })
    }
    expect(all.messages).toHaveLength(clientKinds.length)
  })

  it('a Cluster node that keeps its announced address is reconnected at that address', async () => {
    await withStallWindows(async ({ openWindow }) => {
      const pair = await start({ cluster: true })
      await using holdfast = await connect(pair.url, { ttlMs: 3000 })
      const lease = await holdfast.mutex('held').acquire()
      await pair.switchRoles()
      const unlessStalled = openWindow(200)
      const startedAt = performance.now()
      const next = await holdfast.mutex('next').acquire()
      await unlessStalled(() => expect(performance.now() - startedAt).toBeLessThan(1000))
      expect(await pair.primary.call('get', 'holdfast:next')).toBe(next.identity)
      await lease.renew()
      expect(lease.held).toBe(true)
      const waiting = holdfast.mutex('held').acquire()
      const listens = () => pair.primary.cli('pubsub', 'shardchannels')
      await until(listens, { what: 'the subscription' })
      await pair.restore()
      await pair.switchRoles()
      await until(listens, { what: 'it to follow' })
      await lease.release()
      expect((await waiting).held).toBe(true)
    })
  })
})

it('GLIDE resubscribes on the new primary of a Cluster, and receives its grant', async () => {
  await withTimeWindows(async ({ openWindow }) => {
    const pair = await start({ cluster: true })
    const addresses = [{ host: '127.0.0.1', port: pair.front.port }]
    const client = await GlideClusterClient.createClient({ addresses })
    using _client = { [Symbol.dispose]: () => client.close() }
    await using holder = await connect(pair.url)
    await using waiter = createHoldfast({ engine: redis(client) })
    const lease = await holder.mutex('held').acquire()
    // The waiter follows at its next heartbeat.
    const beforeHeartbeat = openWindow(500)
    const next = waiter.mutex('held').acquire()
    next.catch(() => {})
    const listens = () => pair.primary.cli('pubsub', 'shardchannels')
    await until(listens, { what: 'the subscription' })
    await pair.switchRoles()
    await beforeHeartbeat(async () => {
      expect(await listens()).toBe('')
    })
    await until(listens, { what: 'it to follow' })
    await lease.release()
    expect((await next).fence).toBeGreaterThan(lease.fence)
  })
})

it('the server stops counting a subscriber promptly after its transport is closed', async () => {
  const pair = await start()
  await withTimeWindows(async ({ openWindow }) => {
    const all = await openAll(pair)
    const channels = [...all.ports.keys()]
    await all[Symbol.asyncDispose]()
    const inTime = openWindow(2000)
    const closedAt = performance.now()
    for (const channel of channels) {
      const isGone = async () => !(await listens(pair.primary, channel))
      await until(isGone, { what: `${channel} to listen no more`, everyMs: 5 })
    }
    await inTime(() => expect(performance.now() - closedAt).toBeLessThan(2000))
  })
})

it('a Cluster whose only known primary is gone is found through its replica', async () => {
  await using cluster = await startCluster({ primaries: 1, replicas: 1 })
  const [old, next] = cluster.nodes.map(({ server }) => server)
  if (!old || !next) throw new Error('the Cluster has fewer than two nodes')
  // CLUSTER SLOTS omits a replica that has not received any data yet.
  await old.call('set', 'any', 'x')
  await until(async () => (await old.cli('cluster', 'slots')).includes(next.port.toString()), {
    what: 'the replica to be known',
  })
  await using holdfast = await connect(old.url.replace('redis:', 'redis+cluster:'))
  const lease = await holdfast.mutex('held').acquire()
  await untilReplicated(old)
  await old.kill()
  await next.call('cluster', 'failover', 'takeover')
  await until(() => lease.renew().then(() => true), { what: 'a renewal at the replica' })
  expect(await next.call('get', 'holdfast:held')).toBe(lease.identity)
})

/** The old primary is never demoted, because its role would reveal the switch. */
const asTwoPrimaries: Switch = { by: 'REPLICAOF', old: 'primary' }

describe('when the address moves and the old server remains a primary', () => {
  it('every client moves to the new server within a minute', async () => {
    await withTimeWindows(async ({ scale, openWindow }) => {
      const pair = await start()
      const options = { clock: fastClock(scale), connectTimeoutMs: 300_000 }
      const withinMinute = openWindow(1000 * scale)
      await using all = await openAll(pair, options)
      await pair.switchRoles(asTwoPrimaries)
      await withinMinute(async () => {
        expect(await pair.primary.cli('pubsub', 'channels')).toBe('')
      })
      await all.listenAt(pair.primary)
      for (const [channel, transport] of all.ports) {
        const set = () => transport.command('set', [channel, 'x'], { timeoutMs: 300_000 })
        const isThere = async () => (await set()) && (await pair.primary.call('exists', channel))
        await until(isThere, { what: `the commands of ${channel} to go there` })
      }
    })
  })
})

describe('a hostname', () => {
  /** Two addresses of the hostname. They share a port, and each proxies to one server. */
  let here: Proxy
  let there: Proxy
  afterEach(async () => {
    await Promise.all([here.stop(), there.stop()])
  })

  async function leadTo(first: RunningServer, second: RunningServer): Promise<number> {
    here = await startProxy({ targetPort: first.port })
    const { port } = here
    there = await startProxy({ targetPort: second.port, at: { host: '127.0.0.2', port } })
    return port
  }

  /** `cache.test` with these addresses, which may change. */
  const names = (answer: () => readonly string[]): LookupFunction => {
    return (_host, options, callback) => {
      const all = answer().map((address) => ({ address, family: 4 }))
      if (options.all) callback(null, all)
      else callback(null, all[0]?.address ?? '', 4)
    }
  }

  it.each(['a URL', 'node-redis'])(
    'that resolves to a new primary is followed by %s, with its leases and waiters',
    async (way) => {
      const pair = await start()
      const { primary: old, replica } = pair
      const port = await leadTo(old, replica)
      let { host } = here
      const client = createClient({
        socket: { host: 'cache.test', port, lookup: names(() => [host]) },
      })
      await using holdfast =
        way === 'node-redis'
          ? createHoldfast({ engine: redis(client) })
          : await connect(`redis://cache.test:${port}`, { address: () => ({ host, port }) })
      const lease = await holdfast.mutex('held').acquire()
      const waiting = holdfast.mutex('held').acquire()
      await until(() => old.call('exists', '{holdfast:held}~line'), { what: 'the wait' })
      await pair.switchRoles(asTwoPrimaries)
      host = there.host
      await until(() => here.counters.open === 0 && there.counters.open === 2, {
        what: 'both connections to go there',
        timeoutMs: 30_000,
      })
      expect(await lease.release()).toBe(true)
      const next = await waiting
      expect(await replica.call('get', 'holdfast:held')).toBe(next.identity)
      expect(next.fence).toBeGreaterThan(lease.fence)
    },
  )

  it('that rotates among the addresses of one server causes no disconnect', async () => {
    const pair = await start()
    const own = await leadTo(pair.primary, pair.primary)
    let lookups = 0
    const lookup = names(() => [(lookups += 1) % 2 === 1 ? here.host : there.host])
    const client = createClient({ socket: { host: 'cache.test', port: own, lookup } })
    await inStallWindow(30, async (scale) => {
      const transport = transportFor(client, { clock: fastClock(scale), connectTimeoutMs: 300_000 })
      await using _port = { [Symbol.asyncDispose]: () => transport.close() }
      const disconnects: string[] = []
      transport.onDisconnect((server) => disconnects.push(server))
      await transport.command('ping', [], { timeoutMs: 300_000 })
      const made = () => here.counters.connections + there.counters.connections
      const before = made()
      await until(() => made() > before + 3, { what: 'several address checks', timeoutMs: 60_000 })
      expect(disconnects).toEqual([])
    })
  })
})
