import { lookup, type SrvRecord } from 'node:dns'
import { lookup as lookupAll } from 'node:dns/promises'
import { isIP } from 'node:net'
import { defined } from '../base/defined.ts'
import type { Address } from '../base/transport.ts'
import { NotSent } from '../protocol/failure.ts'
import type { IoredisOptions } from './ioredis.ts'

type StartupNode = string | number | (Partial<Address> & IoredisOptions)
type Callback<T> = (error: Error | null | undefined, resolved?: T) => void

/** The members of an ioredis `Cluster` that are read for each new connection. */
export interface IoredisCluster {
  readonly options: IoredisOptions & {
    readonly redisOptions?: IoredisOptions
    readonly dnsLookup?: (host: string, done: Callback<string>) => void
    readonly resolveSrv?: (host: string, done: Callback<SrvRecord[]>) => void
    readonly useSRVRecords?: boolean
  }
  readonly startupNodes?: readonly StartupNode[]
  nodes(role?: string): NodeClient[]
  duplicate(startupNodes: readonly never[], options: object): IoredisCluster
  readonly connectionPool?: { findOrCreate(node: object): NodeClient }
}

interface NodeClient {
  readonly options: Partial<Address> & IoredisOptions
}

/** A parsed startup node and its per-node options. */
interface Seed extends Address {
  readonly overrides: IoredisOptions
}

/** The startup nodes, followed by the nodes that the client has discovered. */
export async function seedAddresses(client: IoredisCluster): Promise<readonly Address[]> {
  const seeds = parseSeeds(client)
  const resolved = client.options.useSRVRecords
    ? (await Promise.all(seeds.map((seed) => resolveSeed(client, seed)))).flat()
    : seeds
  const known = client.nodes().map(({ options: { host = '127.0.0.1', port = 6379 } }) => ({
    host,
    port,
  }))
  return [...resolved, ...known].map(({ host, port }) => ({ host, port }))
}

/** The connection options for `node`. A matching startup node overrides `redisOptions`. */
export async function nodeOptions(client: IoredisCluster, node: Address): Promise<IoredisOptions> {
  const { redisOptions = {} } = client.options
  const overrides = (await findSeed(client, node))?.overrides ?? {}
  const options: IoredisOptions = { ...redisOptions, ...defined(overrides) }
  return { ...options, tls: expandTlsProfile(client, node, options.tls || undefined) }
}

/** Resolves a startup node's host name with the user's custom `dnsLookup`, if there is one. */
export async function applyDnsLookup(client: IoredisCluster, node: Address): Promise<Address> {
  const { dnsLookup, useSRVRecords } = client.options
  const isSeed = parseSeeds(client).some((seed) => isSameAddress(seed, node))
  if (!isSeed || useSRVRecords || !dnsLookup || dnsLookup === lookup || isIP(node.host) !== 0) {
    return node
  }
  return { host: await awaitLookup<string>((done) => dnsLookup(node.host, done)), port: node.port }
}

/** May need DNS, because the Cluster announces IP addresses while seeds often use host names. */
async function findSeed(client: IoredisCluster, node: Address): Promise<Seed | undefined> {
  const seeds = parseSeeds(client)
  const exact = seeds.find((seed) => isSameAddress(seed, node))
  if (exact) return exact
  for (const seed of seeds) {
    if (isIP(seed.host) !== 0 || Object.keys(seed.overrides).length === 0) continue
    const resolved = await resolveSeed(client, seed).catch(() => [])
    if (resolved.some((address) => isSameAddress(address, node))) return seed
  }
  return undefined
}

async function resolveSeed({ options }: IoredisCluster, seed: Seed): Promise<Address[]> {
  const { useSRVRecords, resolveSrv, dnsLookup = lookup } = options
  if (isIP(seed.host) !== 0) return [seed]
  if (useSRVRecords && resolveSrv) {
    const records = await awaitLookup<SrvRecord[]>((done) => resolveSrv(seed.host, done))
    const sorted = [...records].sort((a, b) => a.priority - b.priority || b.weight - a.weight)
    const hosts = sorted.map(async ({ name, port }) => ({
      host: await awaitLookup<string>((done) => dnsLookup(name, done)),
      port,
    }))
    return await Promise.all(hosts)
  }
  if (dnsLookup !== lookup) {
    return [
      { host: await awaitLookup<string>((done) => dnsLookup(seed.host, done)), port: seed.port },
    ]
  }
  const results = await lookupAll(seed.host, { all: true })
  return results.map(({ address }) => ({ host: address, port: seed.port }))
}

function awaitLookup<T>(start: (done: Callback<T>) => void): Promise<T> {
  return new Promise((resolve, reject) => {
    start((error, resolved) => {
      if (error) reject(error)
      else if (resolved === undefined)
        reject(new NotSent('a Cluster host name could not be resolved'))
      else resolve(resolved)
    })
  })
}

function parseSeeds({ startupNodes }: IoredisCluster): Seed[] {
  return Array.isArray(startupNodes) ? startupNodes.map(parseSeed) : []
}

/** Accepts `{ host, port }`, a URL, `host:port`, a port or a host. */
function parseSeed(node: StartupNode): Seed {
  const { host, port, ...overrides } = typeof node === 'object' ? node : parseSeedText(String(node))
  return { host: host || '127.0.0.1', port: Number(port || 6379), overrides }
}

function parseSeedText(text: string): Partial<Address> & IoredisOptions {
  if (/^\d+$/.test(text)) return { port: Number(text) }
  const url = /^rediss?:\/\//i.test(text) ? text : `redis://${text.replace(/^\/\//, '')}`
  // The error from `new URL` would include the password.
  if (!URL.canParse(url)) throw new NotSent('the Cluster client has an invalid startup node')
  const { protocol, hostname, port, username, password, searchParams } = new URL(url)
  return {
    ...Object.fromEntries(searchParams),
    host: hostname.replace(/^\[|\]$/g, ''),
    port: Number(port),
    ...(username || password
      ? { username: decodeURIComponent(username), password: decodeURIComponent(password) }
      : {}),
    ...(protocol === 'rediss:' ? { tls: {} } : {}),
  }
}

function isSameAddress(a: Address, b: Address): boolean {
  return a.host === b.host && a.port === b.port
}

/**
 * A TLS profile names certificates that are bundled with ioredis, which expands it only when it
 * creates a node client. A duplicate Cluster client creates one here; neither client connects.
 */
function expandTlsProfile(
  client: IoredisCluster,
  { host, port }: Address,
  tls: IoredisOptions['tls'],
): IoredisOptions['tls'] {
  if (typeof tls !== 'string' && !(typeof tls === 'object' && 'profile' in tls)) return tls
  // Set on both clients, or the node would inherit `lazyConnect: false` from `redisOptions`.
  const lazyConnect = true
  const { connectionPool } = client.duplicate([], { lazyConnect })
  const nodeClient = connectionPool?.findOrCreate({ host, port, tls, lazyConnect })
  if (nodeClient) return nodeClient.options.tls
  throw new NotSent(
    'the TLS profile of the Cluster client cannot be read: pass the certificate with tls: { ca }',
  )
}
