// @module-tag redis

import { connect, type Holdfast, type Lease } from 'holdfast'
import { withTimeWindows } from 'holdfast/testing'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { pollingWaiters } from '../../support/clients/holdfasts.ts'
import { type Proxy, startProxy } from '../../support/network/proxy.ts'
import { type Interval, startWorker, type Worker } from '../../support/processes/workers.ts'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { describeServers } from '../../support/servers/servers-under-test.ts'
import { until } from '../../support/until.ts'

type Options = NonNullable<Parameters<typeof connect>[1]>

interface Grant {
  at: number
  fence: number
}

const NS = 1_000_000
const instant = (): number => Number(process.hrtime.bigint())

/** Waits until the counts stop changing: the first waiters of a process also subscribe. */
async function untilStable(count: () => unknown): Promise<void> {
  let last = ''
  // Polls are counted instead of time, because a stall would look like a stable count.
  let unchanged = 0
  await until(
    () => {
      const now = JSON.stringify(count())
      unchanged = now === last ? unchanged + 1 : 0
      last = now
      return unchanged >= 30
    },
    { what: 'the waiters to come to rest' },
  )
}

describeServers('the queue', (name) => {
  let server: RunningServer
  const open: AsyncDisposable[] = []
  const holdfast = async (options: Options = {}, url = server.url): Promise<Holdfast> => {
    const made = await connect(url, options)
    open.push(made)
    return made
  }
  const worker = async (options: object = {}): Promise<Worker> => {
    const made = await startWorker({ url: server.url, options })
    open.push(made)
    return made
  }
  const proxied = async (): Promise<Proxy> => {
    const proxy = await startProxy({ targetPort: server.port })
    open.push(proxy)
    return proxy
  }
  const waiting = (on: Holdfast, lock: string, count: number): Promise<boolean> =>
    until(async () => ((await on.inspect(lock))?.waiting ?? 0) === count, {
      what: `${count} waiters at ${lock}`,
    })

  /** A queue entry is visible shortly before its process can be notified of a grant. */
  const listening = (count: number): Promise<boolean> =>
    until(
      async () => {
        const channels = await server.call('pubsub', 'channels', 'holdfast:grants:*')
        const isSubscribed = Array.isArray(channels) && channels.length === count
        return isSubscribed && (await pollingWaiters(server, 'm')) === 0
      },
      { what: `${count} processes that listen` },
    )

  beforeAll(async () => {
    server = await startServer({ server: name })
  })
  afterAll(() => server.stop())
  beforeEach(() => server.call('flushall'))
  const closeAll = async (): Promise<void> => {
    for (const each of open.splice(0).reverse()) await each[Symbol.asyncDispose]()
  }
  afterEach(closeAll)

  it('needs about two commands per caller in the first burst of a process', async () => {
    const proxy = await proxied()
    const own = await holdfast({}, proxy.url)
    const first = await own.mutex('m').acquire()
    const callers = 200
    const before = proxy.counters.requests
    const fences: number[] = []
    const rush = Array.from({ length: callers }, async () => {
      const lease = await own.mutex('m').acquire()
      fences.push(lease.fence)
      await lease.release()
    })
    await listening(1)
    await first.release()
    await Promise.all(rush)
    expect(fences).toEqual([...fences].sort((a, b) => a - b))
    // To join and to leave; the rest is the subscription and what every process sends once.
    expect(proxy.counters.requests - before).toBeLessThan(2.1 * callers)
  })

  describe('across processes', () => {
    it('skips dead waiters immediately, and serves the others in order', async () => {
      const own = await holdfast()
      let lease = await own.mutex('m').acquire()
      const workers = await Promise.all(Array.from({ length: 10 }, () => worker()))
      const granted: number[] = []
      const acquired: Promise<Grant>[] = []
      for (const [at, each] of workers.entries()) {
        const grant = each.call<Grant>('acquire', { lock: 'm' })
        grant.then(
          () => granted.push(at),
          () => {},
        )
        acquired.push(grant)
        await waiting(own, 'm', at + 1)
      }
      await listening(workers.length)
      // The first waiters die while the lock is held, before each of three handoffs.
      let releasedAt = 0
      const handoffs: number[] = []
      for (const dead of [[0, 1], [3], [5, 6, 7]]) {
        for (const at of dead) await workers[at]?.kill()
        const next = Math.max(...dead) + 1
        releasedAt = instant()
        if (next === 2) expect(await lease.release()).toBe(true)
        else await workers[next - 1 - dead.length]?.call('release', { as: 'm' })
        const grant = await acquired[next]
        handoffs.push(((grant?.at ?? 0) - releasedAt) / NS)
      }
      await workers[8]?.call('release', { as: 'm' })
      await acquired[9]
      await workers[9]?.call('release', { as: 'm' })
      expect(granted).toEqual([2, 4, 8, 9])
      // A waiter counts as alive for 10 s: none of that was spent on the dead.
      expect(Math.max(...handoffs)).toBeLessThan(10_000)
      lease = await own.mutex('m').acquire()
      expect(lease.held).toBe(true)
    })

    it('moves on if the granted process is dead but still subscribed', async () => {
      const own = await holdfast({ ttlMs: 1500 })
      const lease = await own.mutex('m').acquire()
      const doomed = await worker({ ttlMs: 1500 })
      const grant = doomed.call('acquire', { lock: 'm' })
      grant.catch(() => {})
      await waiting(own, 'm', 1)
      await listening(1)
      // The next process must be notified too, because it would poll only after seconds.
      const next = (await holdfast({ ttlMs: 60_000 })).mutex('m').acquire()
      await waiting(own, 'm', 2)
      await listening(2)
      doomed.child.kill('SIGSTOP')
      await lease.release()
      expect((await own.inspect('m'))?.waiting).toBe(1)
      await doomed.kill()
      expect((await next).held).toBe(true)
    })

    it('gives every process a fair share, and never two holders at once', async () => {
      const workers = await Promise.all(Array.from({ length: 4 }, () => worker()))
      const own = await holdfast()
      const gate = await own.mutex('m').acquire()
      // With two callers, a process stays in the queue even if it stalls between two turns.
      const competing = workers.map(async (each) => {
        const turns = () =>
          each.call<{ intervals: Interval[] }>('turns', { lock: 'm', turns: 30, holdMs: 1 })
        const done = await Promise.all([turns(), turns()])
        return done.flatMap(({ intervals }) => intervals).toSorted((a, b) => a.from - b.from)
      })
      await waiting(own, 'm', 2 * workers.length)
      await listening(workers.length)
      await gate.release()
      const lists = await Promise.all(competing)
      const all = lists.flat().toSorted((a, b) => a.from - b.from)
      for (const [at, { from, fence }] of all.entries()) {
        const before = all[at - 1]
        if (before === undefined) continue
        expect(from).toBeGreaterThanOrEqual(before.to)
        expect(fence).toBeGreaterThan(before.fence)
      }
      // While all of them compete, each gets its share.
      const start = Math.max(...lists.map((list) => list[0]?.from ?? 0))
      const end = Math.min(...lists.map((list) => list.at(-1)?.from ?? 0))
      const shares = lists.map(
        (list) => list.filter(({ from }) => from >= start && from <= end).length,
      )
      expect(Math.min(...shares)).toBeGreaterThan(5)
      expect(Math.min(...shares) / Math.max(...shares)).toBeGreaterThan(0.8)
    })
  })

  it('does not let a new caller overtake the waiters', async () => {
    const own = await holdfast()
    const barger = (await holdfast()).mutex('m')
    await own.mutex('m').acquire({ renew: false })
    const order: string[] = []
    const leases: Promise<Lease>[] = []
    for (const who of ['first', 'second', 'third']) {
      const waiter = (await holdfast()).mutex('m').acquire()
      leases.push(waiter)
      void waiter.then(() => order.push(who))
      await waiting(own, 'm', leases.length)
    }
    for (const [at, waiter] of leases.entries()) {
      // Deleting the key frees the lock without notifying the waiters.
      await server.call('del', 'holdfast:m')
      expect(await barger.tryAcquire()).toBeNull()
      await expect(barger.acquire({ timeoutMs: 0 })).rejects.toMatchObject({
        code: 'HOLDFAST_ACQUIRE_TIMEOUT',
      })
      expect((await waiter).held).toBe(true)
      expect(order.length).toBe(at + 1)
    }
    expect(order).toEqual(['first', 'second', 'third'])
  })

  it('loses no grant to a waiter that is cancelled during the handoff', async () => {
    const own = await holdfast()
    const [first, second] = [await holdfast(), await holdfast()]
    for (let round = 0; round < 40; round++) {
      const lease = await own.mutex('m').acquire()
      const controller = new AbortController()
      const cancelled = first.mutex('m').acquire({ signal: controller.signal })
      cancelled.catch(() => {})
      await waiting(own, 'm', 1)
      const next = second.mutex('m').acquire({ timeoutMs: 4000 })
      await waiting(own, 'm', 2)
      // Sometimes before the release, sometimes while its grant is on the way, sometimes after.
      const releasing = lease.release()
      if (round % 4 === 1) await new Promise((resolve) => setImmediate(resolve))
      if (round % 4 === 2) await releasing
      if (round % 4 === 3) await Promise.race([cancelled, releasing.then(() => undefined)])
      controller.abort()
      const won = await cancelled.catch(() => undefined)
      await won?.release()
      await (await next).release()
    }
  })

  it('needs two commands to acquire and release a free lock', async () => {
    const proxy = await proxied()
    const mutex = (await holdfast({}, proxy.url)).mutex('m')
    // The first use of each script sends its text.
    await (await mutex.acquire()).release()
    const before = proxy.counters.requests
    for (let round = 0; round < 50; round++) await (await mutex.acquire()).release()
    expect(proxy.counters.requests - before).toBe(100)
    expect(proxy.counters.messages).toBe(0)
  })

  it('probes and notifies the next waiter, and wakes no other', async () => {
    await withTimeWindows(async ({ openWindow }) => {
      await closeAll()
      // A waiter renews its queue entry after a third of ten seconds, whatever its TTL.
      const beforeRenewal = openWindow(10_000 / 3)
      const own = await holdfast()
      let lease = await own.mutex('m').acquire()
      const proxies: Proxy[] = []
      const leases: Promise<Lease>[] = []
      for (let at = 0; at < 5; at++) {
        const proxy = await proxied()
        proxies.push(proxy)
        const waiter = await holdfast({ ttlMs: 60_000 }, proxy.url)
        const next = waiter.mutex('m').acquire({ ttlMs: 10_000 })
        next.catch(() => {})
        leases.push(next)
        await waiting(own, 'm', at + 1)
      }
      const seen = () => proxies.map(({ counters }) => [counters.messages, counters.requests])
      await listening(5)
      await untilStable(seen)
      for (const [at, next] of leases.entries()) {
        const before = seen()
        await lease.release()
        lease = await next
        const after = seen()
        for (const [who, [messages = 0, requests = 0]] of after.entries()) {
          expect(messages - (before[who]?.[0] ?? 0), `messages to ${who}`).toBe(who === at ? 2 : 0)
          // The previous holder releases with one request through its own proxy.
          const own = who === at - 1 ? 1 : 0
          await beforeRenewal(() => {
            expect(requests - (before[who]?.[1] ?? 0), `requests of ${who}`).toBeLessThanOrEqual(
              own,
            )
          })
        }
      }
      expect(await lease.release()).toBe(true)
    })
  })

  it('sends few requests while a hundred callers wait', async () => {
    const own = await holdfast()
    const lease = await own.mutex('m').acquire({ ttlMs: 60_000 })
    const proxy = await proxied()
    const crowd = await holdfast({}, proxy.url)
    const waiters = Array.from({ length: 100 }, () => crowd.mutex('m').acquire())
    for (const waiter of waiters) waiter.catch(() => {})
    await waiting(own, 'm', 100)
    await listening(1)
    await untilStable(() => proxy.counters.requests)
    const before = { ...proxy.counters }
    const start = performance.now()
    await until(() => performance.now() - start > 4000, { what: 'four seconds to count in' })
    // One command every 3.3 s keeps all queue entries of a process alive.
    expect(proxy.counters.requests - before.requests).toBeLessThanOrEqual(6)
    expect(proxy.counters.messages - before.messages).toBe(0)
    const from = proxy.counters.requests
    await lease.release()
    for (const waiter of waiters) await (await waiter).release()
    // One release each, and a renewal now and then.
    expect(proxy.counters.requests - from).toBeLessThanOrEqual(110)
    // The first gets a probe and a grant message. The others learn from the release replies.
    expect(proxy.counters.messages - before.messages).toBe(2)
  })
})
