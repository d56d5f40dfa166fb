// @module-tag redis

import { connect, createHoldfast } from 'holdfast'
import { quorum } from 'holdfast/quorum'
import { type Timing, withTimeWindows } from 'holdfast/testing'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { openRedis } from '../../../src/engines/redis/index.ts'
import { loadScripts, timesRun } from '../../support/clients/holdfasts.ts'
import { type Proxy, startProxy } from '../../support/network/proxy.ts'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { withStallWindows } from '../../support/timing.ts'
import { until } from '../../support/until.ts'
import { LONG_TIMEOUTS } from './support.ts'

let servers: RunningServer[]

beforeAll(async () => {
  servers = await Promise.all([startServer(), startServer(), startServer()])
  for (const server of servers) await loadScripts(server)
})
afterAll(async () => {
  await Promise.all(servers.map((server) => server.stop()))
})

const url = () => `quorum:${servers.map((server) => server.url).join(',')}`

describe('the commands that a quorum sends', () => {
  it('needs none for an in-process handover, and fencing tokens still increase', async () => {
    await using holdfast = await connect(url(), LONG_TIMEOUTS)
    await using other = await connect(url(), LONG_TIMEOUTS)
    const passing = holdfast.mutex('passed', { handover: { withinMs: 60_000 } })
    const first = await passing.acquire()
    const fences = [first.fence]
    const runs = Array.from({ length: 50 }, () => passing.run(({ fence }) => fences.push(fence)))
    const before = await Promise.all(servers.map((server) => timesRun(server, 'evalsha')))
    await first.release()
    await Promise.all(runs)
    const after = await Promise.all(servers.map((server) => timesRun(server, 'evalsha')))
    for (const [index, count] of after.entries()) {
      expect(count - (before[index] ?? 0)).toBeLessThanOrEqual(6)
    }
    const next = await other.mutex('passed').acquire()
    fences.push(next.fence)
    expect(new Set(fences).size).toBe(52)
    expect(fences).toEqual(fences.toSorted((x, y) => x - y))
  })

  it('needs one per node to acquire a free lock, and one per node to release it', async () => {
    await using holdfast = await connect(url(), LONG_TIMEOUTS)
    // Warm up the connections.
    const warm = await holdfast.mutex('warm').acquire()
    // A call returns once a majority replies, so wait for the slowest node before counting.
    const copies = async (name: string): Promise<number> => {
      const found = await Promise.all(
        servers.map((each) => each.call('exists', `holdfast:${name}`)),
      )
      return found.filter(Boolean).length
    }
    await until(async () => (await copies('warm')) === 3, { what: 'every node to grant' })
    await warm.release()
    await until(async () => (await copies('warm')) === 0, { what: 'every node to release' })
    const counts = () => Promise.all(servers.map((server) => timesRun(server, 'evalsha')))
    const fences: number[] = []
    // Only the time spent in acquire() counts towards a window.
    let acquiringMs = 0
    const turn = async (name: string, { openWindow }: Timing): Promise<void> => {
      const before = await counts()
      // The proposed fencing token is 20 ms ahead; a slower request needs a second round.
      const beforeProposal = openWindow(20)
      const startedAt = performance.now()
      const lease = await holdfast.mutex(name).acquire()
      acquiringMs += performance.now() - startedAt
      if (name === 'same') fences.push(lease.fence)
      await until(async () => (await copies(name)) === 3, { what: 'every node to grant' })
      await lease.release()
      await until(async () => (await copies(name)) === 0, { what: 'every node to release' })
      const sent = (await counts()).map((count, index) => count - (before[index] ?? 0))
      await beforeProposal(() => expect(sent).toEqual([2, 2, 2]))
    }
    for (let round = 0; round < 40; round++) {
      await withTimeWindows(
        (timing) => turn(round % 2 === 0 ? 'same' : `new ${round}.${timing.scale}`, timing),
        { now: () => acquiringMs },
      )
    }
    expect(fences).toEqual([...fences].sort((a, b) => a - b))
  })

  it('rejects a server that is listed twice under another host name or database', async () => {
    const [first, second] = servers
    const again = `redis://localhost:${first!.port}/1`
    await expect(
      connect(`quorum:${first!.url},${second!.url},${again}`, LONG_TIMEOUTS),
    ).rejects.toMatchObject({
      code: 'HOLDFAST_UNSUPPORTED',
      message: expect.stringContaining('are the same server'),
    })
    const engines = await Promise.all(
      [first!.url, second!.url, again].map((each) => openRedis(each, { commandTimeoutMs: 10_000 })),
    )
    await using holdfast = createHoldfast({ engine: quorum(engines, { nodeTimeoutMs: 10_000 }) })
    await expect(holdfast.mutex('twice').tryAcquire()).rejects.toMatchObject({
      code: 'HOLDFAST_UNSUPPORTED',
    })
    await expect(holdfast.mutex('twice').tryAcquire()).rejects.toMatchObject({
      code: 'HOLDFAST_UNSUPPORTED',
    })
  })
})

/** A client with lower latency to one node than to the others. */
async function contender(nearest: number): Promise<{ proxies: Proxy[]; url: string }> {
  const proxies = await Promise.all(servers.map(({ port }) => startProxy({ targetPort: port })))
  proxies.forEach((proxy, at) => {
    proxy.delay({ requestMs: at === nearest ? 0 : 15, replyMs: 1 })
  })
  return { proxies, url: `quorum:${proxies.map((proxy) => proxy.url).join(',')}` }
}

describe('three contenders on three idle nodes', () => {
  it('typically each need at most seven round trips, despite split votes', async () => {
    const contenders = await Promise.all([0, 1, 2].map(contender))
    const holdfasts = await Promise.all(contenders.map((each) => connect(each.url, LONG_TIMEOUTS)))
    const links = contenders.flatMap(({ proxies }) => proxies)
    const sent = () =>
      links.map((proxy) => {
        const { commands } = proxy.counters
        return (commands.get('evalsha') ?? 0) + (commands.get('eval') ?? 0)
      })
    try {
      await withStallWindows(async ({ openWindow }) => {
        // Waiters keep polling while a holder is stalled.
        const beforePolling = openWindow(250)
        const trips: number[] = []
        for (let round = 0; round < 15; round++) {
          const before = sent()
          await Promise.all(
            holdfasts.map(async (holdfast) => {
              const lease = await holdfast.mutex(`split ${round}`).acquire({ timeoutMs: 10_000 })
              await lease.release()
            }),
          )
          trips.push(Math.max(...sent().map((count, at) => count - before[at]!)))
        }
        // The pauses after a split vote are random, so a single round has no fixed limit.
        const median = trips.toSorted((x, y) => x - y)[7]
        await beforePolling(() => expect(median, trips.join()).toBeLessThanOrEqual(7))
      })
    } finally {
      for (const holdfast of holdfasts) await holdfast.close()
      for (const { proxies } of contenders) for (const proxy of proxies) await proxy.stop()
    }
  })

  it('produce exactly one winner if all call tryAcquire', async () => {
    const contenders = await Promise.all([0, 1, 2].map(contender))
    const holdfasts = await Promise.all(contenders.map((each) => connect(each.url, LONG_TIMEOUTS)))
    try {
      for (let round = 0; round < 6; round++) {
        await withStallWindows(async ({ scale, openWindow }) => {
          const whileContending = openWindow(50)
          const leases = await Promise.all(
            holdfasts.map((holdfast) => holdfast.mutex(`try ${round}.${scale}`).tryAcquire()),
          )
          const granted = leases.filter((lease) => lease !== null)
          expect(granted.length).toBeLessThanOrEqual(1)
          await whileContending(() => expect(granted).toHaveLength(1))
        })
      }
    } finally {
      for (const holdfast of holdfasts) await holdfast.close()
      for (const { proxies } of contenders) for (const proxy of proxies) await proxy.stop()
    }
  })
})
