import { createHash, randomBytes } from 'node:crypto'
import type { Reply } from '../clients/raw-redis.ts'
import type { Proxy } from '../network/proxy.ts'
import { until } from '../until.ts'
import type { Certificates } from './certificates.ts'
import { declaredServer } from './declared.ts'
import {
  freePort,
  PortTakenError,
  type RunningServer,
  type ServerName,
  startServer,
  untilReplicated,
} from './servers.ts'

/** Longer than any test. */
const NEVER_MS = 600_000
const DETECTION_MS = 1000

export interface ClusterOptions {
  /** The number of primaries. Default: 3. */
  primaries?: number
  /** The number of replicas per primary. Default: 0. */
  replicas?: number
  /**
   * `cluster-node-timeout`. By default, the nodes detect a failure only during `promoted`, so that
   * a stalled machine causes neither a failover nor CLUSTERDOWN.
   */
  nodeTimeoutMs?: number
  /** Leaves every timeout at its default. The nodes read a `redis.conf`, as in `startServer`. */
  keepsDefaults?: boolean
  server?: ServerName
  /** Further arguments for every node. */
  args?: readonly string[]
  /** If set, the nodes announce and use TLS ports. */
  certificates?: Certificates
  /** A proxy whose address all nodes announce. It forwards to the first node. */
  front?: Proxy
  /** The proxies that each node announces for its clients and replicas, and for the Cluster bus. */
  proxies?: readonly { readonly data: Proxy; readonly bus: Proxy }[]
}

export interface ClusterNode {
  readonly server: RunningServer
  /** The port announced to clients: the plain port or the TLS port. */
  readonly port: number
  /** The node ID on the Cluster bus. */
  readonly id: string
}

/** A migrating slot. The source has the keys until `moveKeys`, and owns the slot until `finish`. */
export interface SlotMigration {
  /** Moves every key of the slot, so that the source replies ASK for each of them. */
  moveKeys(): Promise<void>
  /** Reassigns the slot, so that the source replies MOVED, and waits until all nodes agree. */
  finish(): Promise<void>
}

export interface RunningCluster {
  /** All nodes, those that started as primaries first. */
  readonly nodes: readonly ClusterNode[]
  /** Seed addresses for a client. */
  readonly addresses: readonly { host: string; port: number }[]
  readonly url: string
  slotOf(key: string): Promise<number>
  /** The current owner of the key's slot, according to the other nodes. */
  primaryOf(key: string): Promise<ClusterNode>
  /** The replicas that are linked to this node now. */
  replicasOf(node: ClusterNode): Promise<ClusterNode[]>
  /** Every primary that owns slots now. */
  primaries(): Promise<ClusterNode[]>
  /** Sends a command to the node that owns the key. */
  call(key: string, ...args: (string | number)[]): Promise<Reply>
  /** Starts migrating a slot to another primary. */
  migrate(slot: number, target: ClusterNode): Promise<SlotMigration>
  /** Lets the nodes replace a killed primary, and waits until they all name its successor. */
  promoted(old: RunningServer): Promise<void>
  /** Waits until every running node reports that all slots are served. */
  waitUntilHealthy(): Promise<void>
  stop(): Promise<void>
  [Symbol.asyncDispose](): Promise<void>
}

/**
 * Starts a Cluster and waits until all slots are served and every replica is linked. Pre-written
 * nodes.conf files replace CLUSTER MEET, which cuts startup to the two seconds that a node waits
 * before it accepts writes.
 */
export async function startCluster(options: ClusterOptions = {}): Promise<RunningCluster> {
  for (let attempt = 1; ; attempt += 1) {
    try {
      return await tryCluster(options)
    } catch (error) {
      // Another process bound one of the ports after it was checked.
      if (!(error instanceof PortTakenError) || attempt === 5) throw error
    }
  }
}

interface Plan {
  id: string
  /** The port without TLS. */
  plain: number
  /** The announced port. */
  port: number
  /** The Cluster bus port. */
  bus: number
  primary: number
  index: number
}

async function tryCluster(options: ClusterOptions): Promise<RunningCluster> {
  const { primaries = 3, replicas = 0, nodeTimeoutMs = NEVER_MS, certificates, front } = options
  const { keepsDefaults = false } = options
  const tuning = [
    '--cluster-node-timeout',
    `${nodeTimeoutMs}`,
    '--cluster-replica-validity-factor',
    '0',
  ]
  const { version } = await declaredServer(options.server ?? 'redis')
  const own = await planNodes(primaries, primaries * (1 + replicas), certificates !== undefined)
  const plans = own.map((plan) => {
    const { data = front, bus } = options.proxies?.[plan.index] ?? {}
    data?.retarget(plan.plain)
    bus?.retarget(plan.bus)
    return { ...plan, port: data?.port ?? plan.port, bus: bus?.port ?? plan.bus }
  })
  // Replicas follow their primary by this address too.
  if (front && plans[0]) front.retarget(plans[0].plain)
  const started = await Promise.allSettled(
    plans.map((plan) =>
      startServer({
        ...(options.server === undefined ? {} : { server: options.server }),
        port: plan.plain,
        keepsDefaults,
        files: { 'nodes.conf': nodesFile(plans, plan, primaries, version) },
        args: [
          '--cluster-enabled',
          'yes',
          '--cluster-config-file',
          'nodes.conf',
          ...(keepsDefaults ? [] : tuning),
          ...(certificates?.serverArgs(plan.port, 'server-only') ?? []),
          ...(certificates ? ['--tls-cluster', 'yes'] : []),
          ...(front || options.proxies ? ['--cluster-announce-port', String(plan.port)] : []),
          ...(options.proxies ? ['--cluster-announce-bus-port', String(plan.bus)] : []),
          ...(options.args ?? []),
        ],
      }),
    ),
  )
  const servers = started.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []))
  const failed = started.find((one) => one.status === 'rejected')
  const nodes = servers.map((server) => {
    const plan = plans.find(({ plain }) => plain === server.port)
    return { server, id: plan?.id ?? '', port: plan?.port ?? server.port }
  })
  const cluster = new Cluster(nodes, keepsDefaults ? undefined : nodeTimeoutMs)
  try {
    if (failed) throw failed.reason as Error
    await cluster.waitUntilHealthy()
    if (replicas > 0) await cluster.linked(primaries * replicas)
    return cluster
  } catch (error) {
    await cluster.stop()
    throw error
  }
}

async function planNodes(primaries: number, count: number, tls: boolean): Promise<Plan[]> {
  const ports: number[] = []
  while (ports.length < count * (tls ? 2 : 1)) ports.push(await freePort())
  return ports.slice(0, count).map((plain, index) => ({
    id: randomBytes(20).toString('hex'),
    plain,
    port: ports[index + ports.length - count] ?? plain,
    bus: (ports[index + ports.length - count] ?? plain) + 10_000,
    primary: index % primaries,
    index,
  }))
}

function nodesFile(plans: readonly Plan[], self: Plan, primaries: number, version: string): string {
  // Later versions crash at the first SPUBLISH if the file has no shard IDs; 7.0 parses the field
  // as a host name.
  const shardOf = ({ primary }: Plan) => createHash('sha1').update(`${primary}`).digest('hex')
  const more = (plan: Plan) => (version.startsWith('7.0.') ? '' : `,,shard-id=${shardOf(plan)}`)
  const size = Math.ceil(16_384 / primaries)
  const lines = plans.map((plan) => {
    const me = plan === self ? 'myself,' : ''
    const at = `${plan.id} 127.0.0.1:${plan.port}@${plan.bus}${more(plan)}`
    if (plan.index >= primaries) {
      return `${at} ${me}slave ${plans[plan.primary]?.id} 0 0 ${plan.primary + 1} connected`
    }
    const last = Math.min((plan.index + 1) * size, 16_384) - 1
    return `${at} ${me}master - 0 0 ${plan.index + 1} connected ${plan.index * size}-${last}`
  })
  return `${lines.join('\n')}\nvars currentEpoch ${primaries} lastVoteEpoch 0\n`
}

/** One line of `CLUSTER NODES`. */
interface Seen {
  id: string
  flags: string[]
  primary: string
  epoch: number
  slots: string[]
}

class Cluster implements RunningCluster {
  readonly nodes: readonly ClusterNode[]
  /** `undefined` if the nodes keep their own settings. */
  readonly #nodeTimeoutMs: number | undefined

  constructor(nodes: readonly ClusterNode[], nodeTimeoutMs: number | undefined) {
    this.#nodeTimeoutMs = nodeTimeoutMs
    this.nodes = nodes
  }

  get addresses(): { host: string; port: number }[] {
    return this.nodes.map(({ server: { host }, port }) => ({ host, port }))
  }

  get url(): string {
    return this.#first.server.url
  }

  async slotOf(key: string): Promise<number> {
    return Number(await this.#callAny('cluster', 'keyslot', key))
  }

  async primaryOf(key: string): Promise<ClusterNode> {
    const slot = await this.slotOf(key)
    const owner = (await this.#seen()).find((one) => !failing(one) && owns(one, slot))
    return this.#node(owner?.id, `the primary of slot ${slot}`)
  }

  async replicasOf(node: ClusterNode): Promise<ClusterNode[]> {
    const seen = await this.#seen()
    const replicas = seen.filter((one) => one.primary === node.id && !failing(one))
    return replicas.map(({ id }) => this.#node(id, 'a replica'))
  }

  async primaries(): Promise<ClusterNode[]> {
    const seen = await this.#seen()
    const owners = seen.filter((one) => one.slots.length > 0 && !failing(one))
    return owners.map(({ id }) => this.#node(id, 'a primary'))
  }

  async call(key: string, ...args: (string | number)[]): Promise<Reply> {
    return await (await this.primaryOf(key)).server.call(...args)
  }

  async migrate(slot: number, target: ClusterNode): Promise<SlotMigration> {
    const begin = async (): Promise<ClusterNode> => {
      const owner = (await this.#seen()).find((one) => owns(one, slot))
      const source = this.#node(owner?.id, `the primary of slot ${slot}`)
      await target.server.call('cluster', 'setslot', slot, 'importing', source.id)
      await source.server.call('cluster', 'setslot', slot, 'migrating', target.id)
      return source
    }
    // After a migration or a failover, the nodes briefly disagree about the slot's owner.
    const source = await until(begin, { what: `slot ${slot} to begin to move` })
    return {
      async moveKeys() {
        const { host, port } = target.server
        for (;;) {
          const keys = await source.server.call('cluster', 'getkeysinslot', slot, 100)
          if (!Array.isArray(keys) || keys.length === 0) return
          const names = keys.map(String)
          await source.server.call('migrate', host, port, '', 0, 5000, 'keys', ...names)
        }
      },
      finish: async () => {
        // The target first: it raises the epoch, so that the other nodes accept the change.
        const primaries = await this.primaries()
        const rest = primaries.filter(({ id }) => id !== target.id)
        for (const { server } of [target, ...rest]) {
          await server.call('cluster', 'setslot', slot, 'node', target.id)
        }
        await this.#untilAllAgreeOn(slot, target)
      },
    }
  }

  /**
   * If the next migration finishes before a node has learned the target's new epoch, Redis can
   * leave a slot with two nodes that redirect to each other forever.
   */
  async #untilAllAgreeOn(slot: number, target: ClusterNode): Promise<void> {
    const ownerSeenBy = async ({ server }: ClusterNode): Promise<Seen | undefined> =>
      parseNodes(await server.call('cluster', 'nodes')).find((one) => owns(one, slot))
    await until(
      async () => {
        const owners = await Promise.all(this.#running().map(ownerSeenBy))
        return owners.every((one) => one?.id === target.id && one.epoch === owners[0]?.epoch)
      },
      { what: `every node to know the new owner of slot ${slot}` },
    )
  }

  async promoted(old: RunningServer): Promise<void> {
    const oldId = this.nodes.find(({ server }) => server === old)?.id
    const callAll = (...args: (string | number)[]): Promise<Reply[]> =>
      Promise.all(this.#running().map(({ server }) => server.call(...args)))
    // Also waits for false suspicions to clear, which takes twice the node timeout.
    const isSettled = ({ id, flags, slots }: Seen): boolean =>
      id === oldId ? slots.length === 0 : !flags.some((flag) => flag.startsWith('fail'))
    const usualMs = this.#nodeTimeoutMs
    if (usualMs !== undefined) await callAll('config', 'set', 'cluster-node-timeout', DETECTION_MS)
    await until(
      async () => {
        const infos = await callAll('cluster', 'info')
        const views = await callAll('cluster', 'nodes')
        const isServing = infos.every((info) => String(info).includes('cluster_state:ok'))
        return isServing && views.every((view) => parseNodes(view).every(isSettled))
      },
      { what: 'a replica to take over', timeoutMs: 120_000, everyMs: 50 },
    )
    if (usualMs !== undefined) await callAll('config', 'set', 'cluster-node-timeout', usualMs)
  }

  async waitUntilHealthy(): Promise<void> {
    await until(
      async () => {
        const infos = await Promise.all(
          this.#running().map(({ server }) => server.cli('cluster', 'info')),
        )
        return infos.every((info) => info.includes('cluster_state:ok'))
      },
      { what: 'every slot of the Cluster to be served', timeoutMs: 30_000, everyMs: 20 },
    )
  }

  async linked(count: number): Promise<void> {
    await until(
      async () => {
        const infos = await Promise.all(
          this.nodes.map(({ server }) => server.cli('info', 'replication')),
        )
        return infos.filter((info) => info.includes('master_link_status:up')).length === count
      },
      { what: `${count} replicas to be linked`, timeoutMs: 30_000, everyMs: 20 },
    )
    for (const { server } of this.nodes) {
      if (/connected_slaves:[1-9]/.test(await server.cli('info'))) await untilReplicated(server)
    }
  }

  async stop(): Promise<void> {
    await Promise.all(this.nodes.map(({ server }) => server.stop()))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop()
  }

  get #first(): ClusterNode {
    return this.#node(this.nodes[0]?.id, 'the first node')
  }

  #running(): ClusterNode[] {
    return this.nodes.filter(({ server }) => server.running)
  }

  #node(id: string | undefined, what: string): ClusterNode {
    const found = this.nodes.find((node) => node.id === id)
    if (!found) throw new Error(`the Cluster does not know ${what}`)
    return found
  }

  /** Sends the command to all running nodes and returns the first reply, as one may be paused. */
  async #callAny(...args: (string | number)[]): Promise<Reply> {
    const running = this.#running()
    if (running.length === 0) throw new Error('no node of the Cluster is running')
    return await Promise.any(running.map(({ server }) => server.call(...args)))
  }

  async #seen(): Promise<Seen[]> {
    return parseNodes(await this.#callAny('cluster', 'nodes'))
  }
}

function parseNodes(reply: Reply): Seen[] {
  return String(reply)
    .split('\n')
    .flatMap((line) => {
      const [id, , flags, primary, , , epoch, , ...slots] = line.trim().split(' ')
      if (id === undefined || flags === undefined || primary === undefined) return []
      const owned = slots.filter((range) => range[0] !== '[')
      return [{ id, flags: flags.split(','), primary, epoch: Number(epoch), slots: owned }]
    })
}

function failing({ flags }: Seen): boolean {
  return flags.includes('fail') || flags.includes('noaddr')
}

function owns({ slots }: Seen, slot: number): boolean {
  return slots.some((range) => {
    const [first, last = first] = range.split('-').map(Number)
    return first !== undefined && last !== undefined && first <= slot && slot <= last
  })
}
