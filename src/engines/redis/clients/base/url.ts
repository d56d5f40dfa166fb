import { isIP } from 'node:net'
import type { Address } from './transport.ts'
import { parseParameters, type UrlParameters } from './url-parameters.ts'

export interface ParsedRedisUrl extends Omit<UrlParameters, 'db' | 'serverName'> {
  readonly topology: 'single' | 'sentinel' | 'cluster'
  readonly tls: boolean
  /** The server, the Sentinels, or the seed nodes of a Cluster. */
  readonly addresses: readonly [Address, ...Address[]]
  /** The Sentinel master name; `undefined` in other topologies. */
  readonly primaryName: string | undefined
  /** The name to verify certificates against. If empty, each connection uses its own host. */
  readonly serverName: string
  /** The path of a Unix socket. Takes precedence over `addresses`. */
  readonly path: string | undefined
  readonly username: string | undefined
  readonly password: string | undefined
  readonly db: number
}

interface Scheme {
  readonly tls: boolean
  readonly topology: ParsedRedisUrl['topology']
}

const NETWORK_SCHEMES: ReadonlyMap<string, Scheme> = new Map(
  ['redis', 'valkey', 'rediss', 'valkeys'].flatMap((name): [string, Scheme][] => {
    const tls = name === 'rediss' || name === 'valkeys'
    return [
      [name, { tls, topology: 'single' }],
      [`${name}+sentinel`, { tls, topology: 'sentinel' }],
      [`${name}+cluster`, { tls, topology: 'cluster' }],
    ]
  }),
)
const SOCKET_SCHEMES = new Set(['unix', 'redis+unix', 'valkey+unix'])
const DEFAULT_PORT = 6379
const SENTINEL_PORT = 26_379

/** Captures the scheme, credentials, hosts, path and query. */
const NETWORK_URL = /^([a-z+]+):\/\/(?:([^@/?#]*)@)?([^@/?#]*)(\/[^?#]*)?(?:\?([^#]*))?$/i
const SOCKET_URL = /^([a-z+]+):\/\/(?:([^@/?#]*)@)?(\/[^?#]+)(?:\?([^#]*))?$/i
const HOST = /^(\[[^\]]*]|[^:]*)(?::(.*))?$/

/**
 * Parses these forms, each with an optional `user[:password]@` and query. `valkey` is accepted as
 * an alias of `redis`.
 * - `redis[s]://host[:port][/db]`
 * - `redis[s]+sentinel://host[:port],.../name[/db]`
 * - `redis[s]+cluster://host[:port],...`
 * - `[redis+]unix:///path[?db=n]`
 *
 * Throws a TypeError that quotes only the scheme, because an unescaped password can end up in any
 * other part.
 */
export function parseRedisUrl(text: string): ParsedRedisUrl {
  if (typeof text !== 'string')
    throw new TypeError(`A Redis URL must be a string, got ${typeof text}`)
  const name = schemeOf(text)
  if (SOCKET_SCHEMES.has(name)) return parseSocketUrl(text)
  const scheme = NETWORK_SCHEMES.get(name)
  if (scheme === undefined) {
    const known = [...NETWORK_SCHEMES.keys(), ...SOCKET_SCHEMES].join(', ')
    throw new TypeError(`A Redis URL must start with one of ${known}, followed by "://"`)
  }
  const match = NETWORK_URL.exec(text)
  if (/\s#[^@]*$/.test(text)) throw invalidUrl(text, 'ends with a comment. Remove it')
  if (!match) throw invalidUrl(text, UNESCAPED)
  try {
    return parseNetworkUrl(text, match, scheme)
  } catch (error) {
    // The password was read as the port, database or query.
    const rest = text.replace(/[?&](sentinel\w+|ca|cert|key)=[^&]*/g, '')
    throw /\/\/.*:.*[/?].*@/s.test(rest) ? invalidUrl(text, UNESCAPED) : error
  }
}

const UNESCAPED =
  'cannot be parsed. Percent-encode / ? # @ in the user and password as %2F %3F ' +
  '%23 %40, as in redis://user:pass%2Fword@host:6379'

function parseNetworkUrl(text: string, match: RegExpExecArray, scheme: Scheme): ParsedRedisUrl {
  const [, , user, hosts = '', path = '', query = ''] = match
  const { db, serverName, ...parameters } = parseQuery(text, query, scheme.tls)
  const addresses = parseHosts(text, hosts, scheme)
  const [first] = addresses
  const defaultServerName = scheme.topology === 'single' && isIP(first.host) === 0 ? first.host : ''
  return {
    ...scheme,
    addresses,
    serverName: serverName ?? defaultServerName,
    path: undefined,
    ...parseUser(text, user),
    ...parsePath(text, path, scheme, db),
    ...parameters,
  }
}

/** Formats the URL for messages and logs, with the credentials masked. */
export function maskUrl(text: string): string {
  let url: ParsedRedisUrl
  try {
    url = parseRedisUrl(text)
  } catch {
    return `${schemeOf(text) || 'unknown'}://…`
  }
  const user = url.username === undefined && url.password === undefined ? '' : '***@'
  return formatUrl(schemeOf(text), user, url)
}

/** The servers and database of a valid URL, without credentials. */
export function addressOf(text: string, database: number | undefined): string {
  const url = parseRedisUrl(text)
  return formatUrl(schemeOf(text), '', { ...url, db: database ?? url.db })
}

function formatUrl(scheme: string, user: string, url: ParsedRedisUrl): string {
  if (url.path !== undefined) {
    return `${scheme}://${user}${url.path}${url.db === 0 ? '' : `?db=${url.db}`}`
  }
  const hosts = url.addresses.map(({ host, port }) =>
    isIP(host) === 6 ? `[${host}]:${port}` : `${host}:${port}`,
  )
  const name = url.primaryName === undefined ? '' : `/${encodeURIComponent(url.primaryName)}`
  return `${scheme}://${user}${hosts.join(',')}${name}${url.db === 0 ? '' : `/${url.db}`}`
}

function parseSocketUrl(text: string): ParsedRedisUrl {
  const match = SOCKET_URL.exec(text)
  if (!match)
    throw invalidUrl(text, 'needs the absolute path of a socket, such as unix:///run/redis.sock')
  const [, , user, path = '', query = ''] = match
  const { db = 0, serverName: _, ...parameters } = parseQuery(text, query, false)
  return {
    topology: 'single',
    tls: false,
    addresses: [{ host: 'localhost', port: DEFAULT_PORT }],
    primaryName: undefined,
    serverName: '',
    path: decode(text, path),
    ...parseUser(text, user),
    db,
    ...parameters,
  }
}

function parseUser(
  text: string,
  user: string | undefined,
): { username: string | undefined; password: string | undefined } {
  const [name = '', ...rest] = (user ?? '').split(':')
  const password = rest.join(':')
  return {
    username: name === '' ? undefined : decode(text, name),
    password: password === '' ? undefined : decode(text, password),
  }
}

function parseHosts(text: string, hosts: string, { topology }: Scheme): [Address, ...Address[]] {
  const [first = '', ...rest] = hosts.split(',').map((host) => host.trim())
  if (rest.length > 0 && topology === 'single') {
    throw invalidUrl(
      text,
      'lists several hosts, which requires redis+sentinel:// or redis+cluster://',
    )
  }
  const defaultPort = topology === 'sentinel' ? SENTINEL_PORT : DEFAULT_PORT
  const parse = (host: string): Address => parseAddress(text, host, defaultPort)
  return [parse(first), ...rest.map(parse)]
}

function parseAddress(text: string, address: string, defaultPort: number): Address {
  const match = HOST.exec(address)
  if (!match) throw invalidUrl(text, 'has an invalid host')
  const [, host = '', port = ''] = match
  return {
    host: host === '' ? 'localhost' : parseHost(text, host),
    port: port === '' ? defaultPort : parsePort(text, port),
  }
}

function parseHost(text: string, host: string): string {
  if (!host.startsWith('[')) return decode(text, host)
  const address = host.slice(1, -1)
  if (isIP(address) !== 6) throw invalidUrl(text, 'has no valid IPv6 address between its brackets')
  return address
}

function parsePort(text: string, port: string): number {
  const value = Number(port)
  if (!/^\d+$/.test(port) || value < 1 || value > 65_535) {
    throw invalidUrl(text, 'has no valid port. Write a number from 1 to 65535 after the host')
  }
  return value
}

function parsePath(
  text: string,
  path: string,
  { topology }: Scheme,
  db = 0,
): { primaryName: string | undefined; db: number } {
  const segments = path.split('/').slice(1)
  const name = topology === 'sentinel' ? decode(text, segments.shift() ?? '') : undefined
  if (name === '') {
    throw invalidUrl(text, 'needs the name of the primary after the hosts, such as /mymaster')
  }
  const dbText = segments.join('/')
  const database = dbText === '' ? db : parseDb(text, dbText)
  if (topology === 'cluster' && database !== 0)
    throw invalidUrl(text, 'selects a database, but a Cluster has only database 0')
  return { primaryName: name, db: database }
}

function parseDb(text: string, db: string): number {
  if (!/^\d{1,9}$/.test(db)) {
    throw invalidUrl(text, 'has no valid database. Write its number after the host, such as /0')
  }
  return Number(db)
}

function parseQuery(text: string, query: string, tls: boolean): UrlParameters {
  return parseParameters(query, {
    tls,
    decode: (part) => decode(text, part),
    invalid: (problem) => invalidUrl(text, problem),
  })
}

function decode(text: string, part: string): string {
  try {
    return decodeURIComponent(part)
  } catch {
    throw invalidUrl(
      text,
      'has a % that is not followed by two hex digits. Write %25 for a literal %',
    )
  }
}

function schemeOf(text: string): string {
  return /^([a-z+]+):\/\//i.exec(text)?.[1]?.toLowerCase() ?? ''
}

function invalidUrl(text: string, problem: string): TypeError {
  return new TypeError(`The Redis URL ${schemeOf(text)}://… ${problem}`)
}
