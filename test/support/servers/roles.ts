import { setTimeout as wait } from 'node:timers/promises'
import { connect } from '../clients/raw-redis.ts'
import { type Proxy, startProxy } from '../network/proxy.ts'
import { until } from '../until.ts'
import { type RunningCluster, startCluster } from './cluster.ts'
import {
  type RunningServer,
  type ServerName,
  startReplica,
  startServer,
  untilReplicated,
} from './servers.ts'

export interface PairOptions {
  server?: ServerName
  /** Uses two Cluster nodes that both announce the address, instead of two standalone servers. */
  cluster?: boolean
  /** Further arguments for both servers. */
  args?: readonly string[]
}

/** How the roles are switched. Nothing is lost in any of them. */
export interface Switch {
  /** The command to use. Default: `FAILOVER`. A Cluster always uses `CLUSTER FAILOVER`. */
  by?: 'FAILOVER' | 'REPLICAOF'
  /** The old primary's new role. Default: `replica`. A Cluster does not support `primary`. */
  old?: 'replica' | 'primary' | 'gone'
  /** The delay between the role switch and the address change. Default: 0. */
  lateMs?: number
  /** Closes open connections when the address moves. Most real services leave them open. */
  cut?: boolean
}

/** A primary and its replica, behind one address that routes to the primary. */
export interface Pair {
  /** The proxy that serves the address. */
  readonly front: Proxy
  /** For `connect`. */
  readonly url: string
  readonly servers: readonly [RunningServer, RunningServer]
  readonly cluster: RunningCluster | undefined
  /** The server that the address routes to, or is about to. */
  readonly primary: RunningServer
  readonly replica: RunningServer
  /** Routes the address to a server that the test has promoted itself. */
  routeTo(primary: RunningServer): void
  /** Switches the roles and resolves when the address has moved. */
  switchRoles(options?: Switch): Promise<void>
  /**
   * Restarts the old primary if needed and makes it a replica, so that another switch can follow.
   */
  restore(): Promise<void>
  stop(): Promise<void>
  [Symbol.asyncDispose](): Promise<void>
}

/** Starts two real servers behind one address, as a managed service or a Kubernetes Service has. */
export async function startPair(options: PairOptions = {}): Promise<Pair> {
  const { cluster: isCluster = false, args = [], server } = options
  const which = server === undefined ? {} : { server }
  if (isCluster) {
    // The target is a placeholder until the Cluster sets it to its primary.
    const front = await startProxy({ targetPort: 1 })
    const cluster = await startCluster({
      ...which,
      primaries: 1,
      replicas: 1,
      nodeTimeoutMs: NODE_TIMEOUT_MS,
      args,
      front,
    })
    const [primary, replica] = cluster.nodes
    if (!primary || !replica) throw new Error('the Cluster has fewer than two nodes')
    return new RunningPair(front, [primary.server, replica.server], cluster)
  }
  const primary = await startServer({ ...which, args })
  const replica = await startReplica(primary, { args })
  return new RunningPair(await startProxy({ targetPort: primary.port }), [primary, replica])
}

/** A failover needs the only primary's vote, so a stall cannot trigger one. */
const NODE_TIMEOUT_MS = 1000

/** How long the votes of a node's last election still count for its next one. */
const VOTES_LAST_MS = 4 * NODE_TIMEOUT_MS

class RunningPair implements Pair {
  readonly front: Proxy
  readonly servers: readonly [RunningServer, RunningServer]
  readonly cluster: RunningCluster | undefined
  readonly #promotedAt = new Map<RunningServer, number>()
  #first = true

  constructor(
    front: Proxy,
    servers: readonly [RunningServer, RunningServer],
    cluster?: RunningCluster,
  ) {
    this.front = front
    this.servers = servers
    this.cluster = cluster
  }

  get url(): string {
    return this.cluster ? this.front.url.replace('redis:', 'redis+cluster:') : this.front.url
  }

  get primary(): RunningServer {
    return this.servers[this.#first ? 0 : 1]
  }

  get replica(): RunningServer {
    return this.servers[this.#first ? 1 : 0]
  }

  async switchRoles({ by, old = 'replica', lateMs = 0, cut = false }: Switch = {}): Promise<void> {
    const { primary, replica } = this
    // Move the clients before an old primary accepts writes again, because the writes that it
    // acknowledges would be lost.
    const move = (): void => {
      if (lateMs === 0) this.routeTo(replica)
      if (cut) this.front.dropConnections()
    }
    await this.#waitUntilInSync()
    if (this.cluster) {
      if (old === 'primary') throw new Error('a Cluster has one primary for each slot')
      const last = this.#promotedAt.get(replica) ?? Number.NEGATIVE_INFINITY
      await wait(Math.max(0, last + VOTES_LAST_MS + 200 - performance.now()))
      // On a busy machine the failover may time out without effect, or be refused because an
      // earlier attempt succeeded late.
      await until(
        async () => {
          await Promise.allSettled([replica.call('cluster', 'failover')])
          await promoted(replica)
          return true
        },
        { what: 'the replica to take over', timeoutMs: 30_000 },
      )
      this.#promotedAt.set(replica, performance.now())
    } else if (by === 'REPLICAOF') {
      await byReplicaOf(primary, replica, old, move)
    } else {
      await primary.call('failover', 'to', replica.host, replica.port)
      await promoted(replica)
      if (old === 'primary') {
        move()
        await primary.call('replicaof', 'no', 'one')
      }
    }
    if (lateMs === 0) this.routeTo(replica)
    if (old === 'gone') await primary.kill()
    if (lateMs > 0) await wait(lateMs)
    if (lateMs > 0) this.routeTo(replica)
    if (cut) this.front.dropConnections()
  }

  routeTo(primary: RunningServer): void {
    this.#first = primary === this.servers[0]
    this.front.retarget(primary.port)
  }

  async restore(): Promise<void> {
    const { primary, replica } = this
    if (!replica.running) await replica.start()
    if (!this.cluster) await replica.call('replicaof', primary.host, primary.port)
    await this.#waitUntilInSync()
  }

  async stop(): Promise<void> {
    await this.front.stop()
    await Promise.all(this.servers.map((server) => server.stop()))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop()
  }

  /** Checks both sides: a primary refuses to fail over to a replica that it has not seen yet. */
  async #waitUntilInSync(): Promise<void> {
    const { primary, replica, cluster } = this
    const id = cluster?.nodes.find(({ server }) => server === primary)?.id
    await until(
      async () =>
        (await replica.cli('info', 'replication')).includes('master_link_status:up') &&
        (id === undefined || (await primary.cli('cluster', 'replicas', id))),
      { what: 'the replica to be in sync with its primary', timeoutMs: 20_000 },
    )
    await untilReplicated(primary)
  }
}

/** A manual switchover: pauses writes until the replica has caught up, then promotes it. */
async function byReplicaOf(
  primary: RunningServer,
  replica: RunningServer,
  old: Switch['old'],
  move: () => void,
): Promise<void> {
  const operator = await connect(primary.port)
  try {
    await operator.call('client', 'pause', 10_000, 'write')
    const offset = async (server: RunningServer, field: string) =>
      new RegExp(`^${field}:(\\d+)`, 'm').exec(await server.cli('info', 'replication'))?.[1]
    await until(
      async () =>
        (await offset(primary, 'master_repl_offset')) ===
        (await offset(replica, 'slave_repl_offset')),
      { what: 'the replica to have every write', everyMs: 1 },
    )
    await replica.call('replicaof', 'no', 'one')
    if (old === 'primary') move()
    else await operator.call('replicaof', replica.host, replica.port)
    if (old !== 'gone') await operator.call('client', 'unpause')
  } finally {
    operator.close()
  }
}

async function promoted(replica: RunningServer): Promise<void> {
  await until(async () => (await replica.cli('info', 'replication')).includes('role:master'), {
    what: 'the replica to be the primary',
    everyMs: 2,
  })
}
