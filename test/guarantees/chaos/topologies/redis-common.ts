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
/** For servers without peers. Those with peers need host names, which came with Redis 7. */
export const ALL_VERSIONS: readonly ServerName[] = [...VERSIONS, 'redis-6.2']

/**
 * The short form of 127.0.0.1, which Holdfast takes for another machine. Behind a loopback address,
 * default options do not protect against an empty restart.
 */
export const REMOTE_HOST = '127.1'

export const remoteUrl = ({ port }: { readonly port: number }): string =>
  `redis://${REMOTE_HOST}:${port}`

/** The value of `afterFailover`, or `default` if it is not set. */
type Mode = 'default' | 'wait' | 'grant'

const MODES: readonly Mode[] = ['default', 'default', 'default', 'wait', 'grant']

export interface RedisSettings {
  readonly server: ServerName
  readonly args: readonly string[]
  readonly isDurable: boolean
  readonly mode: Mode
  /** Set if every process requires the replica's confirmation, with the `replicas` option. */
  readonly isConfirmed: boolean
  readonly lossBreaks: readonly AssumptionName[]
}

/** A replica that takes longer to confirm has stalled, which exempts the call. */
const REPLICAS = { min: 1, timeoutMs: 900 } as const

export function drawSettings(
  random: Random,
  { modes = MODES, versions = VERSIONS, durable = 0.25, confirm = 0 } = {},
): RedisSettings {
  const [mode, isDurable] = [random.pick(modes), random.chance(durable)]
  const server = random.pick(versions)
  // A killed process keeps what it wrote, even without fsync.
  const persistence = isDurable ? ['--appendonly', 'yes', '--appendfsync', 'no'] : []
  const debug = server === 'redis-6.2' ? [] : ['--enable-debug-command', 'yes']
  return {
    server,
    args: [...persistence, ...debug, '--lua-time-limit', '50'],
    isDurable,
    mode,
    // Without a pause, only the confirmation keeps leases apart.
    isConfirmed: mode !== 'wait' && random.chance(mode === 'grant' ? 2 * confirm : confirm),
    lossBreaks:
      mode === 'grant' ? ['No unprotected data loss'] : ['Durable records', 'Timely reclaim'],
  }
}

/** The members that only depend on the list of servers. */
export function common(
  { server, isDurable, mode, isConfirmed }: RedisSettings,
  servers: () => readonly RunningServer[],
): Pick<
  Topology,
  'description' | 'options' | 'features' | 'pause' | 'processClocks' | 'measure' | 'residue'
> {
  const running = (): RunningServer[] => servers().filter((each) => each.running)
  const traits = [isDurable && 'AOF', mode, isConfirmed && 'confirmed']
  return {
    description: [server, ...traits].filter(Boolean).join(', '),
    options: {
      ...(mode !== 'default' && { afterFailover: mode }),
      ...(isConfirmed && { replicas: REPLICAS }),
    },
    features: ['permits', 'records', 'fifo'],
    pause: mode === 'grant' ? undefined : 'own TTL',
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
  { lossBreaks, mode, isConfirmed }: RedisSettings,
  takeOver: () => Promise<unknown>,
): Replica {
  // By default, a long lease does not depend on a stalled replica.
  const longLeases = mode === 'wait' ? [{ onlyLongLeases: true } as const] : []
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
export function linkTo(
  address: Pick<Proxy, 'port'>,
  urlOf: (link: Proxy) => string = remoteUrl,
): Pick<Topology, 'connect' | 'network' | 'resp'> {
  return {
    network: true,
    resp: true,
    async connect() {
      const link = await startProxy({ targetPort: address.port })
      return { url: urlOf(link), links: [link] }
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
