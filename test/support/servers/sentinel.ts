import type { Proxy } from '../network/proxy.ts'
import { until } from '../until.ts'
import type { Certificates } from './certificates.ts'
import {
  freePort,
  type RunningServer,
  type ServerName,
  startReplica,
  startServer,
} from './servers.ts'

/** Longer than any test. */
const NEVER_MS = 600_000
const DETECTION_MS = 1000
/** Allows for split votes, and for the 30 s in which a stalled Sentinel does nothing (TILT). */
const FAILOVER_TIMEOUT_MS = 150_000

export interface SentinelOptions {
  /** The number of replicas. Default: 2. */
  replicas?: number
  /** The number of Sentinels. A failover needs a majority. Default: 3. */
  sentinels?: number
  /**
   * A fixed `down-after-milliseconds`. By default, the Sentinels detect a failure only while a test
   * waits for it, so that a stalled machine causes no failover.
   */
  downAfterMs?: number
  /** Keeps every default but `failover-timeout`. The servers read a `redis.conf`, as in `startServer`. */
  keepsDefaults?: boolean
  /** The name of the monitored primary. Default: `holdfast`. */
  name?: string
  server?: ServerName
  /** Further arguments for the primary and the replicas. */
  args?: readonly string[]
  /** Further lines for every Sentinel's configuration. */
  sentinelLines?: readonly string[]
  /** If set, servers and Sentinels announce and use TLS ports. */
  certificates?: Certificates
  /** A proxy for each server, the primary first. Its peers and clients learn only that address. */
  proxies?: readonly Proxy[]
}

export interface RunningSentinel {
  readonly name: string
  /** The addresses of the Sentinels. */
  readonly addresses: readonly { host: string; port: number }[]
  readonly sentinels: readonly RunningServer[]
  /** The initial primary and its replicas, whatever their current roles. */
  readonly servers: readonly RunningServer[]
  /** The current primary, according to the running Sentinels. */
  primary(): Promise<RunningServer>
  /** Lets the Sentinels replace an unreachable primary, and waits until they all name another. */
  promoted(old: RunningServer, timeoutMs?: number): Promise<RunningServer>
  /** Replaces a healthy primary, which stays one until the Sentinels demote it about 10 s later. */
  failOver(): Promise<RunningServer>
  /** Waits until all Sentinels name one primary, which every other server follows. */
  waitUntilHealthy(): Promise<RunningServer>
  stop(): Promise<void>
  [Symbol.asyncDispose](): Promise<void>
}

/**
 * Starts a primary, its replicas and the Sentinels that watch them, and waits until the Sentinels
 * know one another and every replica, so that a failover can follow at once.
 */
export async function startSentinel(options: SentinelOptions = {}): Promise<RunningSentinel> {
  const { replicas = 2, sentinels = 3, name = 'holdfast', keepsDefaults = false } = options
  const which = options.server === undefined ? {} : { server: options.server }
  const servers: RunningServer[] = []
  const watchers: RunningServer[] = []
  const ports: Ports = new Map()
  const detectsOnDemand = options.downAfterMs === undefined && !keepsDefaults
  const group = new Sentinel(name, servers, watchers, ports, detectsOnDemand)
  const known = async (into: RunningServer[], start: Start): Promise<RunningServer> => {
    const { port, args } = await tlsArgs(options.certificates)
    const proxy = into === servers ? options.proxies?.[servers.length] : undefined
    const announced = proxy ? ['--replica-announce-port', String(proxy.port)] : []
    const server = await start([...args, ...announced])
    proxy?.retarget(server.port)
    into.push(server)
    ports.set(server, proxy?.port ?? port ?? server.port)
    return server
  }
  const own = options.args ?? []
  try {
    const primary = await known(servers, (tls) =>
      startServer({ ...which, keepsDefaults, args: [...tls, ...own] }),
    )
    const port = ports.get(primary) ?? primary.port
    for (let index = 0; index < replicas; index += 1) {
      const of = ['--replicaof', primary.host, String(port)]
      await known(servers, (tls) =>
        startReplica(primary, { keepsDefaults, args: [...of, ...tls, ...own] }),
      )
    }
    for (let index = 0; index < sentinels; index += 1) {
      const lines = watching({ host: primary.host, port }, { ...options, sentinels, name })
      await known(watchers, (tls) =>
        startServer({
          ...which,
          files: { 'sentinel.conf': lines },
          config: 'sentinel.conf',
          args: ['--sentinel', ...tls],
        }),
      )
    }
    await group.ready(replicas, sentinels)
    return group
  } catch (error) {
    await group.stop()
    throw error
  }
}

/** Disconnects the replicas for good. Pausing one is not enough: it still reads buffered data. */
export async function detachReplicas(primary: RunningServer): Promise<void> {
  await primary.call('acl', 'setuser', 'default', '-psync', '-sync')
  await primary.call('client', 'kill', 'type', 'replica')
  await until(
    async () => (await primary.cli('info', 'replication')).includes('connected_slaves:0'),
    { what: 'the replicas to be cut off' },
  )
}

/** The port that each server announces. */
type Ports = Map<RunningServer, number>
type Start = (tls: readonly string[]) => Promise<RunningServer>

async function tlsArgs(
  certificates: Certificates | undefined,
): Promise<{ port?: number; args: readonly string[] }> {
  if (!certificates) return { args: [] }
  const port = await freePort()
  return {
    port,
    args: [...certificates.serverArgs(port, 'server-only'), '--tls-replication', 'yes'],
  }
}

function watching(
  primary: { host: string; port: number },
  options: SentinelOptions & WatchOptions,
): string {
  const { sentinels, name, downAfterMs = NEVER_MS, keepsDefaults, sentinelLines = [] } = options
  const tuning = [
    `sentinel down-after-milliseconds ${name} ${downAfterMs}`,
    `sentinel parallel-syncs ${name} 5`,
  ]
  const quorum = Math.floor(sentinels / 2) + 1
  return [
    `sentinel monitor ${name} ${primary.host} ${primary.port} ${quorum}`,
    // After a split vote, Sentinels wait for twice this time, which is 3 minutes by default.
    `sentinel failover-timeout ${name} 10000`,
    ...(keepsDefaults ? [] : tuning),
    ...sentinelLines,
    '',
  ].join('\n')
}

interface WatchOptions {
  sentinels: number
  name: string
}

class Sentinel implements RunningSentinel {
  readonly name: string
  readonly servers: readonly RunningServer[]
  readonly sentinels: readonly RunningServer[]
  readonly #ports: Ports
  readonly #detectsOnDemand: boolean

  constructor(
    name: string,
    servers: readonly RunningServer[],
    sentinels: readonly RunningServer[],
    ports: Ports,
    detectsOnDemand: boolean,
  ) {
    this.#detectsOnDemand = detectsOnDemand
    this.#ports = ports
    this.name = name
    this.servers = servers
    this.sentinels = sentinels
  }

  get addresses(): { host: string; port: number }[] {
    return this.sentinels.map((one) => ({ host: one.host, port: this.#portOf(one) }))
  }

  async primary(): Promise<RunningServer> {
    const alive = this.sentinels.filter(({ running }) => running)
    const address = await Promise.any(
      alive.map((one) => one.call('sentinel', 'get-master-addr-by-name', this.name)),
    )
    const port = Array.isArray(address) ? Number(address[1]) : Number.NaN
    const found = this.servers.find((server) => this.#portOf(server) === port)
    if (!found) throw new Error(`the Sentinels know no primary named ${this.name}`)
    return found
  }

  async promoted(old: RunningServer, timeoutMs = FAILOVER_TIMEOUT_MS): Promise<RunningServer> {
    if (!this.#detectsOnDemand) return await this.#successorOf(old, timeoutMs)
    await this.#callAll('set', this.name, 'down-after-milliseconds', DETECTION_MS)
    await this.#successorOf(old, timeoutMs)
    await this.#callAll('set', this.name, 'down-after-milliseconds', NEVER_MS)
    return await this.#agreedSuccessorOf(old)
  }

  async failOver(): Promise<RunningServer> {
    const old = await this.primary()
    // Refused until the replica is known to be good. A stall can also abort a failover.
    const hasChanged = async (): Promise<boolean> => {
      const [leader] = this.sentinels as [RunningServer]
      const state = await leader.cli('sentinel', 'master', this.name)
      if (state.includes('failover_in_progress')) return false
      if (!state.includes(`\nport\n${this.#portOf(old)}\n`)) return true
      await leader.call('sentinel', 'failover', this.name)
      return false
    }
    await until(hasChanged, { what: 'a failover', timeoutMs: FAILOVER_TIMEOUT_MS, everyMs: 100 })
    return await this.#agreedSuccessorOf(old)
  }

  /** Waits until no failover is in progress, and all Sentinels name the same new primary. */
  async #agreedSuccessorOf(old: RunningServer): Promise<RunningServer> {
    return await until(
      async () => {
        const now = await this.#successorOf(old, FAILOVER_TIMEOUT_MS)
        const states = await this.#callAll('master', this.name)
        const isSettled = (state: string): boolean =>
          state.includes(`\nport\n${this.#portOf(now)}\n`) &&
          !state.includes('failover_in_progress')
        return states.every(isSettled) && now
      },
      { what: 'the Sentinels to agree', timeoutMs: FAILOVER_TIMEOUT_MS, everyMs: 20 },
    )
  }

  async #callAll(...args: (string | number)[]): Promise<string[]> {
    const alive = this.sentinels.filter(({ running }) => running)
    const replies = await Promise.all(alive.map((one) => one.call('sentinel', ...args)))
    return replies.map((reply) => [reply].flat().join('\n'))
  }

  async #successorOf(old: RunningServer, timeoutMs: number): Promise<RunningServer> {
    return await until(
      async () => {
        const now = await this.primary()
        if (now === old) return null
        return (await now.cli('info', 'replication')).includes('role:master') ? now : null
      },
      { what: 'another primary to be promoted', timeoutMs, everyMs: 20 },
    )
  }

  async waitUntilHealthy(): Promise<RunningServer> {
    const ports = (): Promise<unknown[]> =>
      Promise.all(
        this.sentinels.map((one) => one.call('sentinel', 'get-master-addr-by-name', this.name)),
      )
    return await until(
      async () => {
        const primary = await this.primary()
        const wanted = String(this.#portOf(primary))
        const named = await ports()
        if (!named.every((one) => Array.isArray(one) && one[1] === wanted)) return null
        for (const server of this.servers) {
          const info = await server.cli('info', 'replication')
          const follows = info.includes('master_link_status:up') && info.includes(`:${wanted}`)
          if (server === primary ? !info.includes('role:master') : !follows) return null
        }
        return primary
      },
      { what: 'one primary that all others follow', timeoutMs: 60_000, everyMs: 50 },
    )
  }

  async ready(replicas: number, sentinels: number): Promise<void> {
    await until(
      async () => {
        const seen = await Promise.all(this.sentinels.map((one) => one.cli('info', 'sentinel')))
        const [primary] = this.servers
        const port = primary && this.#portOf(primary)
        const wanted = `status=ok,address=127.0.0.1:${port},slaves=${replicas}`
        return seen.every((info) => info.includes(`${wanted},sentinels=${sentinels}`))
      },
      {
        what: 'the Sentinels to discover each other and the replicas',
        timeoutMs: 90_000,
        everyMs: 20,
      },
    )
  }

  #portOf(server: RunningServer): number {
    return this.#ports.get(server) ?? server.port
  }

  async stop(): Promise<void> {
    // Stop the Sentinels first, or they start a failover while the servers shut down.
    await Promise.all(this.sentinels.map((one) => one.stop()))
    await Promise.all(this.servers.map((one) => one.stop()))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop()
  }
}
