/** What the Redis topologies share. */
import { readFileSync } from 'node:fs'
import { type Proxy, startProxy } from '../../../support/network/proxy.ts'
import type { RunningServer, ServerName } from '../../../support/servers/servers.ts'
import { until } from '../../../support/until.ts'
import type { AssumptionName } from '../assumptions.ts'
import { EVERY_CALL, type Measurement } from '../history.ts'
import type { Random } from '../random.ts'
import type { Primary, Replica, Topology } from '../topology.ts'

export const SLOW = { timeoutMs: 90_000, everyMs: 50 } as const
export const CLIENTS = ['url', 'ioredis 6', 'ioredis 5', 'node-redis 6', 'node-redis 5', 'GLIDE']

const VERSIONS: readonly ServerName[] = ['redis-7.0', 'redis-8', 'valkey-8', 'valkey-9']

export interface RedisSettings {
  readonly server: ServerName
  readonly args: readonly string[]
  readonly isDurable: boolean
  readonly isProtected: boolean
  /** Set if every process requires the replica's confirmation, with the `replicas` option. */
  readonly isConfirmed: boolean
  readonly lossBreaks: readonly AssumptionName[]
}

/** A replica that takes longer to confirm has stalled, which exempts the call. */
const REPLICAS = { min: 1, timeoutMs: 900 } as const

export function drawSettings(
  random: Random,
  { protect = 0.75, durable = 0.25, confirm = 0 } = {},
): RedisSettings {
  const [isProtected, isDurable] = [random.chance(protect), random.chance(durable)]
  // A killed process keeps what it wrote, even without fsync.
  const persistence = isDurable ? ['--appendonly', 'yes', '--appendfsync', 'no'] : []
  return {
    server: random.pick(VERSIONS),
    args: [...persistence, '--enable-debug-command', 'yes', '--busy-reply-threshold', '50'],
    isDurable,
    isProtected,
    isConfirmed: !isProtected && confirm > 0 && random.chance(confirm),
    lossBreaks: isProtected ? ['Durable records', 'Timely reclaim'] : ['No unprotected data loss'],
  }
}

/** The members that only depend on the list of servers. */
export function common(
  { server, isDurable, isProtected, isConfirmed }: RedisSettings,
  servers: () => readonly RunningServer[],
): Pick<
  Topology,
  'description' | 'options' | 'features' | 'pause' | 'processClocks' | 'measure' | 'residue'
> {
  const running = (): RunningServer[] => servers().filter((each) => each.running)
  const traits = [isDurable && 'AOF', isProtected && 'protected', isConfirmed && 'confirmed']
  return {
    description: [server, ...traits].filter(Boolean).join(', '),
    options: {
      ...(isProtected && { afterFailover: 'wait' }),
      ...(isConfirmed && { replicas: REPLICAS }),
    },
    features: ['permits', 'records', 'fifo'],
    pause: isProtected ? 'own TTL' : undefined,
    processClocks: true,
    measure: async () => (await Promise.all(running().map(measure))).flat(),
    residue: async () => [
      ...servers().flatMap(loggedErrors),
      ...(await Promise.all(running().map(keysWithoutTtl))).flat(),
    ],
  }
}

const logOf = ({ dir }: RunningServer): string => readFileSync(`${dir}/server.log`, 'utf8')

/**
 * Only the campaign sends CLUSTER SETSLOT. Valkey replicates it, and a replica that has missed a
 * failover refuses it.
 */
function loggedErrors(server: RunningServer): string[] {
  const lines = logOf(server).match(/.*(BUG REPORT|ASSERTION|CRITICAL).*/g) ?? []
  return lines.filter((line) => !line.endsWith("after processing the command 'cluster|setslot'"))
}

async function measure(server: RunningServer): Promise<Measurement[]> {
  const info = await server.cli('info')
  const read = (field: string): number => Number(new RegExp(`${field}:(\\d+)`).exec(info)?.[1])
  return [
    { what: 'memory', value: read('used_memory'), limit: 32 * 2 ** 20 },
    { what: 'connections', value: read('connected_clients'), limit: 100 },
    { what: 'log size', value: logOf(server).length, limit: 2 ** 20 },
  ]
}

async function keysWithoutTtl(server: RunningServer): Promise<string[]> {
  if (!(await isPrimary(server))) return []
  const keys = (await server.call('keys', '*holdfast*')) as string[]
  const found: string[] = []
  for (const key of keys) {
    if ((await server.call('pttl', key)) === -1) found.push(`key without a TTL: ${key}`)
  }
  return found
}

export async function isPrimary(server: RunningServer): Promise<boolean> {
  return server.running && (await server.cli('info', 'replication')).includes('role:master')
}

export async function untilLinked(replica: RunningServer): Promise<void> {
  const isLinked = async (): Promise<boolean> =>
    (await replica.cli('info', 'replication')).includes('master_link_status:up')
  await until(isLinked, { what: 'replication', ...SLOW })
}

/** Makes a server that was first started as a replica come back as a primary. */
export const AS_PRIMARY = ['--replicaof', 'no', 'one'] as const

export function asPrimary(
  server: RunningServer,
  { isDurable, lossBreaks }: RedisSettings,
  args: readonly string[] = AS_PRIMARY,
): Primary {
  return {
    crashBreaks: isDurable ? [] : lossBreaks,
    crash: () => server.kill(),
    ...(isDurable && { shutDown: () => server.kill('SIGTERM') }),
    start: () => server.start({ args }),
    suspend: () => server.pause(),
    resume: () => server.resume(),
  }
}

/** `takeOver` runs once the primary is dead. */
export function asReplica(
  { primary, replica }: { primary: RunningServer; replica: RunningServer },
  { lossBreaks, isProtected, isConfirmed }: RedisSettings,
  takeOver: () => Promise<unknown>,
): Replica {
  const longLeases = isProtected ? [{ onlyLongLeases: true } as const] : []
  return {
    // The replica has every confirmed lease, but can lack a release or a record.
    failoverBreaks: isConfirmed ? ['Durable records'] : lossBreaks,
    dependents: isConfirmed ? [EVERY_CALL] : longLeases,
    async stall() {
      replica.pause()
      return () => replica.resume()
    },
    async disconnect() {
      await replica.call('config', 'set', 'masterauth', 'wrong')
      await replica.call('client', 'kill', 'type', 'master')
      return () => undo(replica, 'config', 'set', 'masterauth', '')
    },
    async promote(onStopped) {
      await primary.kill()
      onStopped()
      replica.resume()
      await takeOver()
    },
  }
}

/** Retries a command that ends a fault. A server that was killed has forgotten the fault. */
export async function undo(server: RunningServer, ...command: (string | number)[]): Promise<void> {
  const isUndone = async (): Promise<boolean> =>
    !server.running || (await server.call(...command)) !== undefined
  await until(isUndone, { what: command.join(' '), ...SLOW })
}

/** Gives each process its own network to the address. */
export function linkTo(address: Proxy): Pick<Topology, 'connect' | 'network' | 'resp'> {
  return {
    network: true,
    resp: true,
    async connect() {
      const link = await startProxy({ targetPort: address.port })
      return { url: link.url, links: [link] }
    },
  }
}

/** A proxy between servers. It gets its target when that server starts. */
export const startPeerProxy = (): Promise<Proxy> => startProxy({ targetPort: 1, opaque: true })

/** Gives each process its own network to every server, by the port that clients know it by. */
export function linkToEach(
  url: string,
  { isConfirmed }: RedisSettings,
  servers: readonly { readonly port: number; readonly server: { readonly port: number } }[],
): Pick<Topology, 'connect' | 'network' | 'resp'> {
  // The CLI gets its options from the URL.
  const query = `?replicas=${REPLICAS.min}&replicasTimeoutMs=${REPLICAS.timeoutMs}`
  const applicationUrl = isConfirmed ? url + query : url
  return {
    network: true,
    resp: true,
    async connect() {
      const links = await Promise.all(
        servers.map(({ server }) => startProxy({ targetPort: server.port })),
      )
      const routes = Object.fromEntries(servers.map(({ port }, i) => [port, links[i]!.port]))
      return { url, applicationUrl, links, routes }
    },
  }
}
