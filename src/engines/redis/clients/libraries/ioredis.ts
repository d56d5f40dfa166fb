import type { Socket } from 'node:net'
import type { Address, PortOptions, RedisPort } from '../base/port.ts'
import { addressOf, nameOf } from '../cluster/slot-map.ts'
import { ClusterPort } from '../cluster/transport.ts'
import { ClientPort } from '../connection/server-transport.ts'
import { withAccess, withAddress } from '../protocol/access.ts'
import type { Dial, Purpose } from '../protocol/connection.ts'
import { dialBy, type Find, named, type ServerTarget } from '../protocol/wire.ts'
import { SwitchNews } from '../sentinel/monitor.ts'
import { type IoredisCluster, lookedUp, nodeOptions, seedsOf } from './ioredis-cluster.ts'

/** What is needed of a `Redis` or `Cluster` of ioredis 5 or 6. */
export interface IoredisClient {
  readonly isCluster: boolean
  readonly options: object
  call(...args: never[]): unknown
  defineCommand(...args: never[]): unknown
  duplicate(...args: never[]): unknown
}

/**
 * What a user gives to make the client's sockets, and how the library uses it. Each is a `Socket`:
 * to say so here would make every program that uses Holdfast need the types of Node.
 */
type Connector = new (options: object) => { connect(onError: () => void): Promise<object> }

/** What is read of a client's options. */
export interface IoredisOptions {
  readonly Connector?: Connector | undefined
  readonly host?: string | undefined
  readonly port?: number | undefined
  readonly path?: string | undefined
  readonly family?: number | undefined
  readonly username?: string | null
  readonly password?: string | null
  readonly db?: number
  readonly connectionName?: string | null
  readonly keyPrefix?: string | Uint8Array
  readonly tls?: { readonly servername?: string } | string | boolean | undefined
  readonly name?: string
  readonly sentinels?: readonly Partial<SentinelAddress>[] | null
  readonly sentinelUsername?: string | null
  readonly sentinelPassword?: string | null
  readonly sentinelTLS?: object | undefined
  readonly enableTLSForSentinelMode?: boolean
  readonly natMap?: NatMap | null
}

interface SentinelAddress extends Address {
  readonly family: number
}

type NatMap = Readonly<Record<string, Address>> | ((name: string) => Address | null | undefined)

interface Redis {
  readonly options: IoredisOptions
  readonly condition?: Condition | null
  /** That of the connection before, while the client makes another one. */
  readonly prevCondition?: Condition | null
}

/** The state of one connection. */
interface Condition {
  readonly select?: number
}

/**
 * A port on connections of its own, made after the pattern of the user's client, which is neither
 * used nor changed.
 */
export function ioredisPort(client: IoredisClient, options: PortOptions): RedisPort {
  return client.isCluster ? clusterPort(client, options) : singlePort(client, options)
}

function singlePort(client: IoredisClient, options: PortOptions): RedisPort {
  const pattern = client as unknown as Redis
  const isSentinel = (pattern.options.sentinels ?? []).length > 0
  const news = isSentinel ? switchNews(pattern.options, options) : undefined
  // Where the first connection was, the locks are. Another database would let a second holder in.
  let chosen: number | undefined
  const db = (): number => (chosen ??= databaseOf(pattern))
  const find: Find = withAccess(
    news?.find((name) => ({ ...primaryAt(name, pattern.options), db: db() })) ??
      (() => ({ ...targetOf(pattern.options), db: db() })),
    options.access,
  )
  return new ClientPort(
    {
      client: 'ioredis',
      topology: isSentinel ? 'sentinel' : 'single',
      keyPrefix: ioredisPrefix(client),
      dialCommands: dialBy(find, 'commands'),
      dialSubscriptions: dialBy(find, 'subscriptions'),
      close: () => news?.close(),
    },
    options,
  )
}

/**
 * What the user selected last is seen on the connection, not in the options. A new connection
 * begins with the options, and gets there when it is ready.
 */
function databaseOf({ prevCondition, condition, options }: Redis): number {
  return prevCondition?.select ?? condition?.select ?? options.db ?? 0
}

/** The database that a client of ioredis has selected; 0 for any other. */
export function selectedDatabase(client: unknown): number {
  const { options = {}, condition = null, prevCondition = null } = (client ?? {}) as Partial<Redis>
  return databaseOf({ options, condition, prevCondition })
}

/** Where and how a client with these options connects. */
function targetOf(options: IoredisOptions): ServerTarget {
  const { host, port, path, family, tls, Connector, username, password, connectionName } = options
  const there = path ? { path } : { host, port, family }
  return {
    socket: { ...there, ...(typeof tls === 'object' ? tls : {}) },
    tls: Boolean(tls),
    makeSocket: Connector && (() => new Connector(options).connect(() => {}) as Promise<Socket>),
    credentials: () => ({ username, password }),
    name: connectionName,
  }
}

function primaryAt(name: string, own: IoredisOptions): ServerTarget {
  const { host, port } = translate(own.natMap, name) ?? addressOf(name)
  const tls = own.enableTLSForSentinelMode ? own.tls : undefined
  return targetOf({ ...own, path: undefined, host, port, tls })
}

function switchNews(
  own: IoredisOptions,
  options: PortOptions,
): SwitchNews<Partial<SentinelAddress>> {
  return new SwitchNews(options, {
    name: own.name ?? '',
    sentinels: own.sentinels ?? [],
    dial: ({ host, port = 26_379, family = own.family }) => {
      const find: Find = () => {
        const { sentinelUsername: username, sentinelPassword: password, sentinelTLS: tls } = own
        const credentials = { username: username ?? null, password: password ?? null }
        return targetOf({ host, port, family, tls, ...credentials })
      }
      return dialBy(withAddress(find, options.access), 'subscriptions')
    },
  })
}

function clusterPort(client: IoredisClient, options: PortOptions): RedisPort {
  const pattern = client as unknown as IoredisCluster
  const { natMap } = pattern.options
  const find = async (node: Address): Promise<ServerTarget> => {
    const own = await nodeOptions(pattern, node)
    const { host, port } = await lookedUp(pattern, node)
    const tls = typeof own.tls === 'object' ? named(own.tls, host) : own.tls
    return targetOf({ ...own, host, port, path: undefined, tls })
  }
  const dial = (node: Address, purpose: Purpose): Dial =>
    dialBy(
      withAccess(() => find(node), options.access),
      purpose,
    )
  return new ClusterPort(
    {
      client: 'ioredis',
      keyPrefix: ioredisPrefix(client),
      seeds: () => seedsOf(pattern),
      translate(address) {
        const mapped = translate(natMap, nameOf(address))
        return mapped ? { host: mapped.host, port: Number(mapped.port) } : address
      },
      dial,
    },
    options,
  )
}

function translate(natMap: NatMap | null | undefined, name: string): Address | null {
  return (typeof natMap === 'function' ? natMap(name) : natMap?.[name]) ?? null
}

/** What the client puts in front of every key. A Cluster client takes it from its nodes as well. */
export function ioredisPrefix(client: IoredisClient): string {
  const { options } = client as unknown as IoredisCluster
  const { keyPrefix = '' }: IoredisOptions = { ...options.redisOptions, ...options }
  return typeof keyPrefix === 'string' ? keyPrefix : Buffer.from(keyPrefix).toString()
}
