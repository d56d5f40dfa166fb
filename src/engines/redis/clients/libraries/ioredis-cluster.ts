import { lookup, type SrvRecord } from 'node:dns'
import { lookup as lookupAll } from 'node:dns/promises'
import { isIP } from 'node:net'
import type { Address } from '../base/port.ts'
import { NotSent } from '../protocol/failure.ts'
import type { IoredisOptions } from './ioredis.ts'

type StartupNode = string | number | (Partial<Address> & IoredisOptions)
type Done<T> = (error: Error | null | undefined, found?: T) => void

/** What is read of a Cluster client of ioredis, at each connection anew. */
export interface IoredisCluster {
  readonly options: IoredisOptions & {
    readonly redisOptions?: IoredisOptions
    readonly dnsLookup?: (host: string, done: Done<string>) => void
    readonly resolveSrv?: (host: string, done: Done<SrvRecord[]>) => void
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

/** A startup node: where it is, and what it was given for itself. */
interface Start extends Address {
  readonly own: IoredisOptions
}

/** Where the client begins to ask for the nodes, and those that it knows. */
export async function seedsOf(client: IoredisCluster): Promise<readonly Address[]> {
  const starts = startsOf(client)
  const found = client.options.useSRVRecords
    ? (await Promise.all(starts.map((start) => addressesOf(client, start)))).flat()
    : starts
  const known = client.nodes().map(({ options: { host = '127.0.0.1', port = 6379 } }) => ({
    host,
    port,
  }))
  return [...found, ...known].map(({ host, port }) => ({ host, port }))
}

/** The options of a connection to one node: those of its startup node win over `redisOptions`. */
export async function nodeOptions(client: IoredisCluster, node: Address): Promise<IoredisOptions> {
  const { redisOptions = {} } = client.options
  const own = (await startAt(client, node))?.own ?? {}
  const given = Object.entries(own).filter(([, value]) => value !== undefined)
  const options: IoredisOptions = { ...redisOptions, ...Object.fromEntries(given) }
  return { ...options, tls: withoutProfile(client, node, options.tls || undefined) }
}

/** Where a startup node's name leads by the user's own `dnsLookup`. */
export async function lookedUp(client: IoredisCluster, node: Address): Promise<Address> {
  const { dnsLookup, useSRVRecords } = client.options
  const isStart = startsOf(client).some((start) => isSame(start, node))
  if (!isStart || useSRVRecords || !dnsLookup || dnsLookup === lookup || isIP(node.host) !== 0) {
    return node
  }
  return { host: await ask<string>((done) => dnsLookup(node.host, done)), port: node.port }
}

/** The Cluster tells addresses, where startup nodes have names. */
async function startAt(client: IoredisCluster, node: Address): Promise<Start | undefined> {
  const starts = startsOf(client)
  const same = starts.find((start) => isSame(start, node))
  if (same) return same
  for (const start of starts) {
    if (isIP(start.host) !== 0 || Object.keys(start.own).length === 0) continue
    const found = await addressesOf(client, start).catch(() => [])
    if (found.some((each) => isSame(each, node))) return start
  }
  return undefined
}

async function addressesOf({ options }: IoredisCluster, start: Start): Promise<Address[]> {
  const { useSRVRecords, resolveSrv, dnsLookup = lookup } = options
  if (isIP(start.host) !== 0) return [start]
  if (useSRVRecords && resolveSrv) {
    const records = await ask<SrvRecord[]>((done) => resolveSrv(start.host, done))
    const sorted = [...records].sort((a, b) => a.priority - b.priority || b.weight - a.weight)
    const hosts = sorted.map(async ({ name, port }) => ({
      host: await ask<string>((done) => dnsLookup(name, done)),
      port,
    }))
    return await Promise.all(hosts)
  }
  if (dnsLookup !== lookup) {
    return [{ host: await ask<string>((done) => dnsLookup(start.host, done)), port: start.port }]
  }
  const all = await lookupAll(start.host, { all: true })
  return all.map(({ address }) => ({ host: address, port: start.port }))
}

function ask<T>(question: (done: Done<T>) => void): Promise<T> {
  return new Promise((resolve, reject) => {
    question((error, found) => {
      if (error) reject(error)
      else if (found === undefined) reject(new NotSent('a name of the Cluster leads nowhere'))
      else resolve(found)
    })
  })
}

function startsOf({ startupNodes }: IoredisCluster): Start[] {
  return Array.isArray(startupNodes) ? startupNodes.map(startOf) : []
}

/** `{ host, port }`, a port, or text: a URL, `host:port`, a port, a host. */
function startOf(node: StartupNode): Start {
  const { host, port, ...own } = typeof node === 'object' ? node : fromText(String(node))
  return { host: host || '127.0.0.1', port: Number(port || 6379), own }
}

function fromText(text: string): Partial<Address> & IoredisOptions {
  if (/^\d+$/.test(text)) return { port: Number(text) }
  const url = /^rediss?:\/\//i.test(text) ? text : `redis://${text.replace(/^\/\//, '')}`
  // The error of the URL itself would repeat it, with its password.
  if (!URL.canParse(url)) throw new NotSent('a startup node of the Cluster client cannot be read')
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

function isSame(one: Address, other: Address): boolean {
  return one.host === other.host && one.port === other.port
}

/**
 * A profile is a name for certificates that only the library has. It puts them in place of the name
 * when it makes a client for one node. A second Cluster client makes one; neither ever connects.
 */
function withoutProfile(
  client: IoredisCluster,
  { host, port }: Address,
  tls: IoredisOptions['tls'],
): IoredisOptions['tls'] {
  if (typeof tls !== 'string' && !(typeof tls === 'object' && 'profile' in tls)) return tls
  // Said to both: a `lazyConnect: false` among the user's `redisOptions` is for the nodes as well.
  const lazyConnect = true
  const { connectionPool } = client.duplicate([], { lazyConnect })
  const made = connectionPool?.findOrCreate({ host, port, tls, lazyConnect })
  if (made) return made.options.tls
  throw new NotSent(
    'the TLS profile of the Cluster client cannot be read: give it the certificate by tls: { ca }',
  )
}
