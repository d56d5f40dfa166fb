import type { Clock } from '../../core/contract/clock.ts'
import type { Engine } from '../../core/contract/engine.ts'
import { optionNames, warnUnknownOptions } from '../../core/options/option-names.ts'
import {
  checkInteger,
  checkObject,
  checkString,
  formatValue,
  MAX_MS,
} from '../../core/options/options.ts'
import { systemClock } from '../../system/clock.ts'
import { systemRandom } from '../../system/random.ts'
import { warn } from '../../system/warnings.ts'
import type { AccessOptions, Address, PortOptions } from './clients/base/port.ts'
import { maskUrl, type ParsedRedisUrl, parseRedisUrl } from './clients/base/url.ts'
import type { RedisClient } from './clients/detect.ts'
import { portFromUrl, type TlsOptions } from './clients/from-url.ts'
import { SharedPort } from './clients/shared-port.ts'
import { RedisEngine } from './engine.ts'
import {
  type ReplicaOptions,
  type ReplicaSettings,
  ReplicaWrites,
  replicaSettings,
} from './replicas/writes.ts'
import type { RedisSettings } from './settings.ts'

export { StaleFenceError } from '../../core/contract/errors.ts'
export { type FencedWrite, fencedSet, fenceGuard } from './fenced-set.ts'
export type { AccessOptions, Address, RedisClient, ReplicaOptions, TlsOptions }
export { maskUrl }

/** How locks are kept on Redis. */
export interface RedisOptions extends AccessOptions {
  /**
   * In front of every lock name, `holdfast:` by default, so that lock names never meet other keys.
   * `''` makes the key the bare name, to share locks with programs that use `SET key value NX PX`.
   */
  readonly prefix?: string | undefined
  /** How long one command may take: 1 to 2147483647, 1000 by default. */
  readonly commandTimeoutMs?: number | undefined
  /** How long making a connection may take: 1 to 2147483647, 5000 by default. */
  readonly connectTimeoutMs?: number | undefined
  /**
   * How long the last fence of a lock is remembered after its last use: 1000 to 2147483647, one day
   * by default. Later fences grow even without it, unless the server's clock was set back by more.
   */
  readonly fenceTtlMs?: number | undefined
  /**
   * Reports a lease, and counts a renewal, only when this many replicas have it. Too few reject
   * with `ReplicaError`, and the lock is given back. By default no replica is asked.
   */
  readonly replicas?: ReplicaOptions | undefined
  /**
   * What happens when a server may have lost leases: a replica that was promoted lacks the last
   * writes, a server that was restarted may lack them all. With `wait` nobody is granted a lock
   * there until the longest of these leases would be over, and who holds one keeps it; after a
   * planned switch of roles nobody waits. With `grant`, the default, locks are granted at once, and
   * two may hold one.
   */
  readonly afterFailover?: 'wait' | 'grant' | undefined
  /** For tests: another clock than the system's. */
  readonly clock?: Clock | undefined
}

const SHARED = {
  prefix: true,
  commandTimeoutMs: true,
  connectTimeoutMs: true,
  fenceTtlMs: true,
  replicas: true,
  afterFailover: true,
  clock: true,
  username: true,
  password: true,
  database: true,
  address: true,
} as const

const NAMES = optionNames<RedisOptions>('redis', SHARED)
const OF_CONNECT = optionNames<RedisUrlOptions & { ttlMs: true }>('connectRedis and openRedis', {
  ...SHARED,
  tls: true,
  ttlMs: true,
})

const OF_TLS = optionNames<TlsOptions>('tls', {
  ca: true,
  cert: true,
  key: true,
  serverName: true,
  rejectUnauthorized: true,
})

/**
 * Locks on Redis or Valkey through the client you have: ioredis 5 or 6, node-redis 5 or 6, Valkey
 * GLIDE 2.3 or newer, for one server, a Cluster or Sentinels. Holdfast makes connections of its own
 * after the client's pattern (address, credentials, TLS, database, key prefix) and leaves the
 * client itself alone. Throws TypeError or RangeError for wrong arguments.
 */
export function redis(client: RedisClient, options: RedisOptions = {}): Engine {
  const engine = engineLike(client, options)
  warnUnknownOptions(options, NAMES, warn)
  return engine
}

function engineLike(client: RedisClient, options: RedisOptions): RedisEngine {
  const { port, settings, replicas } = readOptions(options)
  const { commandTimeoutMs } = settings
  // A command without an answer in its time costs the connection, which only those share who give
  // them the same; and a WAIT for replicas holds up whatever follows on it.
  const waiting = replicas && [commandTimeoutMs, replicas.min, replicas.timeoutMs]
  const writes =
    replicas && waiting && new ReplicaWrites(new SharedPort(client, port, waiting), replicas)
  return new RedisEngine(new SharedPort(client, port, [commandTimeoutMs]), settings, writes)
}

const CONNECT_TIMEOUT_MS = 5000

/** Options for a URL. */
export interface RedisUrlOptions extends RedisOptions {
  /**
   * Certificates for `rediss:` and the like, where the URL does not name their files. Rejects with
   * TypeError at a URL that does not speak TLS.
   */
  readonly tls?: TlsOptions | undefined
}

/**
 * Connects to a `redis:`, `rediss:`, `valkey:` or `valkeys:` URL, for one server, with `+sentinel`
 * or with `+cluster`, or where a client of yours does. Rejects with `EngineError` when there is no
 * answer, and with TypeError when the URL cannot be read. `ttlMs` is how long leases mostly live: a
 * server that may lose some is told.
 */
export async function connectRedis(
  to: string | RedisClient,
  options: RedisUrlOptions & { readonly ttlMs?: number | undefined } = {},
): Promise<Engine> {
  const engine = typeof to === 'string' ? await openRedis(to, options) : openLike(to, options)
  try {
    await engine.ping(options.connectTimeoutMs ?? CONNECT_TIMEOUT_MS)
  } catch (error) {
    await engine.close()
    throw error
  }
  return engine
}

function openLike(client: RedisClient, options: RedisUrlOptions): RedisEngine {
  warnUnknownOptions(options, OF_CONNECT, warn)
  if (options.tls === undefined) return engineLike(client, options)
  throw new TypeError('The option tls is for URLs: give the certificates to the client.')
}

/** A program that gives certificates means to use TLS, and would not notice that nothing does. */
function refuseVainTls(url: string, { tls }: ParsedRedisUrl, given: TlsOptions | undefined): void {
  if (tls || given === undefined) return
  throw new TypeError(
    `The option tls is for URLs that begin with rediss or valkeys, but it came with ${maskUrl(url)}`,
  )
}

/**
 * Like `connectRedis`, for a server that may be away now: calls reject with `EngineError` until it
 * answers.
 */
export async function openRedis(
  url: string,
  options: RedisUrlOptions = {},
): Promise<
  Engine & {
    /** Rejects with `EngineError` where the server does not answer, or not as it must. */
    ping(patienceMs?: number): Promise<void>
  }
> {
  const parsed = parseRedisUrl(url)
  const asked = askedBy(parsed)
  const { port, settings, replicas } = readOptions({
    ...options,
    replicas: options.replicas ?? asked.replicas,
    afterFailover: options.afterFailover ?? asked.afterFailover,
  })
  warnUnknownOptions(options, OF_CONNECT, warn)
  const { tls } = options
  refuseVainTls(url, parsed, tls)
  if (tls !== undefined) warnUnknownOptions(tls, OF_TLS, warn)
  const writes = replicas && new ReplicaWrites(await portFromUrl(parsed, port, tls), replicas)
  return new RedisEngine(await portFromUrl(parsed, port, tls), settings, writes)
}

/** The options that stand in the URL. */
function askedBy({ replicas, replicasTimeoutMs, afterFailover }: ParsedRedisUrl): RedisOptions {
  const timeout = replicasTimeoutMs === undefined ? {} : { timeoutMs: replicasTimeoutMs }
  return {
    ...(replicas === undefined ? {} : { replicas: { min: replicas, ...timeout } }),
    ...(afterFailover === undefined ? {} : { afterFailover }),
  }
}

function accessOptions(options: RedisOptions): AccessOptions {
  const { username, password, database, address } = options
  if (username !== undefined) checkString('username', username)
  if (password !== undefined && typeof password !== 'function') {
    // A wrong one is not shown: it may be a part of the right one.
    if (typeof password !== 'string') {
      throw new TypeError(`password must be a string or a function, got a ${typeof password}`)
    }
    if (password === '') throw new RangeError('password must not be empty. Leave it out instead.')
  }
  if (database !== undefined) checkInteger('database', database, 0, MAX_MS)
  if (address !== undefined && typeof address !== 'function') {
    throw new TypeError(`address must be a function, got ${formatValue(address)}`)
  }
  return {
    ...(username === undefined ? {} : { username }),
    ...(password === undefined ? {} : { password }),
    ...(database === undefined ? {} : { database }),
    ...(address === undefined ? {} : { address }),
  }
}

function readOptions(options: RedisOptions & { readonly ttlMs?: number | undefined }): {
  port: PortOptions
  settings: RedisSettings
  replicas: ReplicaSettings | undefined
} {
  checkObject('options', options)
  const {
    prefix = 'holdfast:',
    commandTimeoutMs = 1000,
    connectTimeoutMs = CONNECT_TIMEOUT_MS,
    fenceTtlMs = 86_400_000,
    replicas,
    afterFailover = 'grant',
    ttlMs: usualLifeMs = 0,
    clock = systemClock,
  } = options
  checkString('prefix', prefix)
  checkInteger('commandTimeoutMs', commandTimeoutMs, 1, MAX_MS)
  checkInteger('connectTimeoutMs', connectTimeoutMs, 1, MAX_MS)
  checkInteger('fenceTtlMs', fenceTtlMs, 1000, MAX_MS)
  if (afterFailover !== 'wait' && afterFailover !== 'grant') {
    throw new TypeError(
      `afterFailover must be 'wait' or 'grant', got ${formatValue(afterFailover)}`,
    )
  }
  const waitsAfterFailover = afterFailover === 'wait'
  const channel = `holdfast:grants:${systemRandom.identity()}`
  return {
    port: { clock, connectTimeoutMs, access: accessOptions(options) },
    settings: {
      clock,
      prefix,
      commandTimeoutMs,
      fenceTtlMs,
      waitsAfterFailover,
      usualLifeMs,
      channel,
    },
    replicas: replicas === undefined ? undefined : replicaSettings(replicas, commandTimeoutMs),
  }
}
