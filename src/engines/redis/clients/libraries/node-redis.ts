import type { Address, PortOptions, RedisPort } from '../base/port.ts'
import { nameOf } from '../cluster/slot-map.ts'
import { ClusterPort } from '../cluster/transport.ts'
import { ClientPort } from '../connection/server-transport.ts'
import { withAccess } from '../protocol/access.ts'
import type { Dial, Purpose } from '../protocol/connection.ts'
import { messageOf, NotSent } from '../protocol/failure.ts'
import { type Credentials, dialBy, type Find, type ServerTarget } from '../protocol/wire.ts'
import { Guide, heed, type SentinelClient } from './node-redis-sentinel.ts'

/** What is needed of a client of node-redis 5 or 6: one server, Cluster or Sentinel. */
export interface NodeRedisClient {
  readonly isOpen: boolean
  sendCommand(...args: never[]): unknown
  duplicate?(...args: never[]): unknown
  destroy(): unknown
}

interface Options {
  readonly socket?: SocketOptions
  readonly username?: string
  readonly password?: string
  readonly credentialsProvider?: CredentialsSource
  readonly database?: number
  readonly name?: string
  readonly keyPrefix?: string
}

interface SocketOptions extends Partial<Address> {
  readonly path?: string | undefined
  readonly tls?: boolean
}

/** Credentials that are asked for, once for each connection or as they change. */
interface CredentialsSource {
  credentials?(): Promise<Credentials>
  subscribe?(listener: {
    onNext(credentials: Credentials): void
    onError(error: Error): void
  }): Promise<[Credentials, { dispose(): void }]>
  onReAuthenticationError?(error: Error): void
}

interface Client {
  readonly options?: Options
  duplicate(overrides: object): Client
}

/** Both versions keep the options of a Cluster client here, as given. */
interface ClusterOptions {
  readonly rootNodes?: readonly { readonly url?: string; readonly socket?: Partial<Address> }[]
  readonly defaults?: Options
  readonly keyPrefix?: string
  readonly nodeAddressMap?:
    | Readonly<Record<string, Address>>
    | ((address: string) => Address | undefined)
}

interface ClusterClient {
  readonly _options?: ClusterOptions
  readonly masters: readonly Address[]
}

/**
 * A port on connections of its own, made after the pattern of the user's client, which is neither
 * changed nor used, but that a Sentinel client in use is asked who is the primary.
 */
export function nodeRedisPort(client: NodeRedisClient, options: PortOptions): RedisPort {
  if ('nodeClient' in client) return clusterPort(client, options)
  if ('getMasterNode' in client) return sentinelPort(client, options)
  const pattern = client as unknown as Client
  const find = withAccess(() => targetOf(pattern.options), options.access)
  return new ClientPort(
    {
      client: 'node-redis',
      topology: 'single',
      keyPrefix: nodeRedisPrefix(client),
      dialCommands: dialBy(find, 'commands'),
      dialSubscriptions: dialBy(find, 'subscriptions'),
    },
    options,
  )
}

/** What the client puts in front of every key. */
export function nodeRedisPrefix(client: NodeRedisClient): string {
  if ('nodeClient' in client) {
    const { defaults, keyPrefix } = (client as unknown as ClusterClient)._options ?? {}
    return keyPrefix ?? defaults?.keyPrefix ?? ''
  }
  if ('getMasterNode' in client)
    return (client as unknown as SentinelClient<Client>)._keyPrefix ?? ''
  return (client as unknown as Client).options?.keyPrefix ?? ''
}

function clusterPort(client: NodeRedisClient, options: PortOptions): RedisPort {
  const pattern = client as unknown as ClusterClient
  const dial = (node: Address, purpose: Purpose): Dial => {
    const find: Find = () => targetOf(at(node, pattern._options?.defaults))
    return dialBy(withAccess(find, options.access), purpose)
  }
  return new ClusterPort(
    {
      client: 'node-redis',
      keyPrefix: nodeRedisPrefix(client),
      seeds: () => [...(pattern._options?.rootNodes ?? []).map(rootAddress), ...pattern.masters],
      translate(address) {
        const name = nameOf(address)
        const map = pattern._options?.nodeAddressMap
        return (typeof map === 'function' ? map(name) : map?.[name]) ?? address
      },
      dial,
    },
    options,
  )
}

function rootAddress({ url, socket = {} }: { url?: string; socket?: Partial<Address> }): Address {
  const { hostname, port } = url === undefined ? { hostname: '', port: '' } : new URL(url)
  return {
    host: socket.host ?? (hostname.replace(/^\[|\]$/g, '') || '127.0.0.1'),
    port: Number(socket.port ?? (port || 6379)),
  }
}

function sentinelPort(client: NodeRedisClient, options: PortOptions): RedisPort {
  const pattern = client as unknown as SentinelClient<Client>
  const guide = new Guide(pattern)
  const like = once(async () => {
    const found = await guide.open()
    // Nothing is sent: the function only gets hold of a connection to make others like it.
    return await found._execute(false, async (connection) => connection.duplicate({}))
  })
  const find: Find = async (watcher) => {
    const model = await like()
    const found = await guide.open()
    const target = targetOf(model.options)
    // Nothing is waited for from here on: a change must not come in between.
    const primary = found.getMasterNode()
    const left = heed(found, watcher)
    if (!primary) {
      left()
      throw new NotSent('the Sentinels know no primary')
    }
    const { host, port } = primary
    const socket = { ...target.socket, host, port, path: undefined }
    return { ...target, socket, isPrimary: true, left }
  }
  return new ClientPort(
    {
      client: 'node-redis',
      topology: 'sentinel',
      keyPrefix: nodeRedisPrefix(client),
      dialCommands: dialBy(withAccess(find, options.access), 'commands'),
      dialSubscriptions: dialBy(withAccess(find, options.access), 'subscriptions'),
      close: () => guide.close(),
    },
    options,
  )
}

/** Remembers what was made, but no failure. */
function once<T>(make: () => Promise<T>): () => Promise<T> {
  let made: Promise<T> | undefined
  return () => {
    made ??= make().catch((error: unknown) => {
      made = undefined
      throw error
    })
    return made
  }
}

/** The options of a client, for another server. */
function at({ host, port }: Address, like: Options = {}): Options {
  return { ...like, socket: { ...like.socket, host, port, path: undefined } }
}

/** Where and how a client with these options connects. */
function targetOf({ socket = {}, database = 0, name, ...own }: Options = {}): ServerTarget {
  const { tls = false, ...to } = socket
  return {
    socket: to.path ? to : { ...to, port: to.port ?? 6379 },
    tls,
    db: database,
    name,
    credentials: loginBy(own),
  }
}

function loginBy({ credentialsProvider: source, ...own }: Options): ServerTarget['credentials'] {
  return async (authenticate) => {
    if (source?.credentials) return await source.credentials()
    if (!source?.subscribe) return own
    // No news, or wrong ones, are no reason to give up what works: the library keeps its own
    // connections as well.
    const report = (problem: string) => (error: unknown) =>
      source.onReAuthenticationError?.(
        new Error(`${problem}: ${messageOf(error)}`, { cause: error }),
      )
    const [credentials, subscription] = await source.subscribe({
      onNext: (next) => void authenticate(next).catch(report('the server refused new credentials')),
      onError: report('no new credentials came'),
    })
    return { ...credentials, left: () => subscription.dispose() }
  }
}
