import { setTimeout as wait } from 'node:timers/promises'
import { type RunningCluster, startCluster } from './cluster.ts'
import { type Proxy, startProxy } from './proxy.ts'
import { connect } from './raw-redis.ts'
import {
  type RunningServer,
  type ServerName,
  startReplica,
  startServer,
  untilReplicated,
} from './servers.ts'
import { until } from './until.ts'

export interface PairOptions {
  server?: ServerName
  /** Two nodes of a Cluster that are both known by the address; else two servers. */
  cluster?: boolean
  /** Further arguments for both servers. */
  args?: readonly string[]
}

/** How the roles are switched. Nothing is lost in any of them. */
export interface Switch {
  /** By what, `FAILOVER` by default; on a Cluster it is always `CLUSTER FAILOVER`. */
  by?: 'FAILOVER' | 'REPLICAOF'
  /** What becomes of the old primary; a replica by default. A Cluster has no second primary. */
  old?: 'replica' | 'primary' | 'gone'
  /** How much later than the roles the address moves; at once by default. */
  lateMs?: number
  /** The address closes what was connected when it moves; real ones mostly leave it open. */
  cut?: boolean
}

/** A primary and its replica behind one address that leads to the primary. */
export interface Pair {
  /** The address; it can do all that a proxy can. */
  readonly front: Proxy
  /** For `connect`. */
  readonly url: string
  readonly servers: readonly [RunningServer, RunningServer]
  readonly cluster: RunningCluster | undefined
  /** Where the address leads, or will. */
  readonly primary: RunningServer
  readonly replica: RunningServer
  /** Leads the address to the one of the two that is a primary by other means. */
  routeTo(primary: RunningServer): void
  /** Switches the roles and resolves when the address has moved. */
  switchRoles(options?: Switch): Promise<void>
  /** Makes the old primary a replica, whatever became of it, so that another switch can follow. */
  restore(): Promise<void>
  stop(): Promise<void>
  [Symbol.asyncDispose](): Promise<void>
}

/** Starts two real servers behind one address, as a managed service or a Kubernetes Service has. */
export async function startPair(options: PairOptions = {}): Promise<Pair> {
  const { cluster: isCluster = false, args = [], server } = options
  const which = server === undefined ? {} : { server }
  if (isCluster) {
    // It leads nowhere until the Cluster points it at its primary.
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

/** The only primary is asked before its replica takes over, so that no stall of it makes one. */
const NODE_TIMEOUT_MS = 1000

/** For so long a node counts the votes that made it a primary as votes for the next time too. */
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
    // An old primary that stays one takes no write before its clients have left, if they are to:
    // what it confirmed would be lost.
    const move = (): void => {
      if (lateMs === 0) this.routeTo(replica)
      if (cut) this.front.dropConnections()
    }
    await this.#inStep()
    if (this.cluster) {
      if (old === 'primary') throw new Error('a Cluster has one primary for each slot')
      const last = this.#promotedAt.get(replica) ?? Number.NEGATIVE_INFINITY
      await wait(Math.max(0, last + VOTES_LAST_MS + 200 - performance.now()))
      // On a busy machine it may run out of time, which changes nothing, or be refused because it
      // took over late.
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
    await this.#inStep()
  }

  async stop(): Promise<void> {
    await this.front.stop()
    await Promise.all(this.servers.map((server) => server.stop()))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop()
  }

  /** Both must know: a primary refuses to hand over to a replica that it has not seen yet. */
  async #inStep(): Promise<void> {
    const { primary, replica, cluster } = this
    const id = cluster?.nodes.find(({ server }) => server === primary)?.id
    await until(
      async () =>
        (await replica.cli('info', 'replication')).includes('master_link_status:up') &&
        (id === undefined || (await primary.cli('cluster', 'replicas', id))),
      { what: 'the replica to be in step with its primary', timeoutMs: 20_000 },
    )
    await untilReplicated(primary)
  }
}

/** As a careful operator does by hand: no write is taken from when the replica has all of them. */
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
