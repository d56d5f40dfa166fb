import { connect, createHoldfast, type Holdfast } from 'holdfast'
import { quorum } from 'holdfast/quorum'
import { openRedis } from '../../../src/engines/redis/index.ts'
import { type Proxy, startProxy } from '../../support/network/proxy.ts'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'

/** Real servers, each behind a fault-injecting proxy. */
export interface Nodes {
  readonly servers: readonly RunningServer[]
  readonly proxies: readonly Proxy[]
  /** The URL for `connect`. */
  readonly url: string
  stop(): Promise<void>
}

export async function startNodes(count: number): Promise<Nodes> {
  const servers = await Promise.all(Array.from({ length: count }, () => startServer()))
  const proxies = await Promise.all(servers.map(({ port }) => startProxy({ targetPort: port })))
  return {
    servers,
    proxies,
    url: `quorum:${proxies.map(({ url }) => url).join(',')}`,
    async stop() {
      await Promise.all(proxies.map((proxy) => proxy.stop()))
      await Promise.all(servers.map((server) => server.stop()))
    },
  }
}

export const SETTINGS = { nodeTimeoutMs: 1000, commandTimeoutMs: 1000 } as const

/** For tests in which every node replies, however slowly. */
export const LONG_TIMEOUTS = { nodeTimeoutMs: 10_000, commandTimeoutMs: 10_000 } as const

/** A client with its own connections, like a separate process. */
export async function open(nodes: Nodes, settings: object = {}): Promise<Holdfast> {
  return await connect(nodes.url, { ...SETTINGS, ...settings })
}

/** Like `open`, but without checking that the nodes are reachable. */
export async function openUnchecked({ proxies }: Nodes, settings: object = {}): Promise<Holdfast> {
  const engines = await Promise.all(proxies.map(({ url }) => openRedis(url, SETTINGS)))
  const names = proxies.map(({ port }) => `node ${port}`)
  return createHoldfast({ engine: quorum(engines, { ...SETTINGS, names }), ...settings })
}

/** One hold of the lock, timed on a shared clock. */
export interface Turn {
  readonly from: number
  readonly to: number
  readonly fence: number
}

/** Checks mutual exclusion and token order. A lost lease counts until its loss. */
export function violationsOf(turns: readonly Turn[]): string[] {
  const order = [...turns].sort((a, b) => a.from - b.from)
  return order.flatMap((turn, index) => {
    const before = order[index - 1]
    if (before === undefined) return []
    const violations = []
    if (turn.from < before.to) violations.push(`${turn.fence} overlapped ${before.fence}`)
    if (turn.fence <= before.fence) violations.push(`fence ${turn.fence} after ${before.fence}`)
    return violations
  })
}

/** Acquires the lock repeatedly until stopped, and returns the errors that occurred. */
export async function takeTurns(
  holdfast: Holdfast,
  name: string,
  turns: Turn[],
  until: () => boolean,
): Promise<unknown[]> {
  const errors: unknown[] = []
  while (!until()) {
    try {
      await holdfast.mutex(name, { ttlMs: 2_000 }).run(
        async ({ fence, signal }) => {
          const from = performance.now()
          let to = from
          // Record the last time at which the work still held the lease.
          for (let steps = 0; steps < 3 && !signal.aborted; steps++) {
            await new Promise((resolve) => setTimeout(resolve, 1))
            if (!signal.aborted) to = performance.now()
          }
          turns.push({ from, to, fence })
        },
        { timeoutMs: 5_000 },
      )
    } catch (error) {
      errors.push(error)
    }
  }
  return errors
}
