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
  resolveReplicaOptions,
} from './replicas/writes.ts'
import type { RedisSettings } from './settings.ts'

export { StaleFenceError } from '../../core/contract/errors.ts'
export { type FencedWrite, fencedSet, fenceGuard } from './fenced-set.ts'
export type { AccessOptions, Address, RedisClient, ReplicaOptions, TlsOptions }
export { maskUrl }

/** Options for the Redis engine. */
export interface RedisOptions extends AccessOptions {
  /**
   * Prefix that separates lock keys from other keys. Default: `holdfast:`. Use `''` to share locks
   * with programs that run `SET name value NX PX`.
   */
  readonly prefix?: string | undefined
  /** Timeout for one command: 1 to 2147483647. Default: 1000. */
  readonly commandTimeoutMs?: number | undefined
  /** Timeout for connecting: 1 to 2147483647. Default: 5000. */
  readonly connectTimeoutMs?: number | undefined
  /**
   * How long a lock's last fencing token is stored after its last use: 1000 to 2147483647. Default:
   * one day. Tokens still increase afterwards, unless the server's clock is set back by more than
   * this.
   */
  readonly fenceTtlMs?: number | undefined
  /**
   * Requires replicas to confirm every grant and renewal. If too few confirm a grant, it is
   * released and the call rejects with `ReplicaError`. Default: no confirmation.
   */
  readonly replicas?: ReplicaOptions | undefined
  /**
   * What to do when a failover or restart may have lost leases.
   *
   * - `grant` (default): grant locks immediately. A lock may then have two holders.
   * - `wait`: grant nothing until the longest such lease has expired. Existing holders keep
   *   their locks. A planned switchover causes no wait.
   */
  readonly afterFailover?: 'wait' | 'grant' | undefined
  /** Replaces the system clock, for tests. */
  readonly clock?: Clock | undefined
}

const COMMON_OPTIONS = {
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

const CLIENT_OPTIONS = optionNames<RedisOptions>('redis', COMMON_OPTIONS)
const CONNECT_OPTIONS = optionNames<RedisUrlOptions & { ttlMs: true }>(
  'connectRedis and openRedis',
  {
    ...COMMON_OPTIONS,
    tls: true,
    ttlMs: true,
  },
)

const TLS_OPTIONS = optionNames<TlsOptions>('tls', {
  ca: true,
  cert: true,
  key: true,
  serverName: true,
  rejectUnauthorized: true,
})

/**
 * Creates a Redis or Valkey engine from your client: ioredis 5 or 6, node-redis 5 or 6, or Valkey
 * GLIDE 2.3 or newer, for a single server, Cluster or Sentinel. Holdfast copies the client's
 * settings (address, credentials, TLS, database, key prefix) and opens its own connections. Throws
 * TypeError or RangeError for invalid arguments.
 *
 * @example
 * ```ts
 * const holdfast = createHoldfast({ engine: redis(client, { prefix: 'locks:' }) })
 * ```
 */
export function redis(client: RedisClient, options: RedisOptions = {}): Engine {
  const engine = engineFromClient(client, options)
  warnUnknownOptions(options, CLIENT_OPTIONS, warn)
  return engine
}

function engineFromClient(client: RedisClient, options: RedisOptions): RedisEngine {
  const { port, settings, replicas } = resolveOptions(options)
  const { commandTimeoutMs } = settings
  // A timeout closes the connection and WAIT blocks it, so engines share connections only if these
  // settings match.
  const sharingKey = replicas && [commandTimeoutMs, replicas.min, replicas.timeoutMs]
  const writes =
    replicas && sharingKey && new ReplicaWrites(new SharedPort(client, port, sharingKey), replicas)
  return new RedisEngine(new SharedPort(client, port, [commandTimeoutMs]), settings, writes)
}

const DEFAULT_CONNECT_TIMEOUT_MS = 5000

/** Options for `connectRedis` and `openRedis`. */
export interface RedisUrlOptions extends RedisOptions {
  /**
   * TLS settings, such as certificates that the URL does not name. With a URL that does not use
   * TLS, the call rejects with TypeError.
   */
  readonly tls?: TlsOptions | undefined
}

/**
 * Creates an engine and waits until the server responds. Accepts a client, or a `redis:`,
 * `rediss:`, `valkey:` or `valkeys:` URL, optionally with `+sentinel` or `+cluster`. Rejects with
 * `EngineError` if the server is unreachable, and with TypeError for an invalid URL.
 *
 * `ttlMs` is the usual lease TTL, which `afterFailover: 'wait'` announces to the server.
 *
 * @example
 * ```ts
 * const engine = await connectRedis('redis://localhost:6379', { afterFailover: 'wait' })
 * const holdfast = createHoldfast({ engine })
 * ```
 */
export async function connectRedis(
  to: string | RedisClient,
  options: RedisUrlOptions & { readonly ttlMs?: number | undefined } = {},
): Promise<Engine> {
  const engine = typeof to === 'string' ? await openRedis(to, options) : openFromClient(to, options)
  try {
    await engine.ping(options.connectTimeoutMs ?? DEFAULT_CONNECT_TIMEOUT_MS)
  } catch (error) {
    await engine.close()
    throw error
  }
  return engine
}

function openFromClient(client: RedisClient, options: RedisUrlOptions): RedisEngine {
  warnUnknownOptions(options, CONNECT_OPTIONS, warn)
  if (options.tls === undefined) return engineFromClient(client, options)
  throw new TypeError('The option tls is for URLs: give the certificates to the client.')
}

/** Ignoring the option would leave the user believing that the connection is encrypted. */
function rejectUnusedTls(
  url: string,
  { tls }: ParsedRedisUrl,
  tlsOptions: TlsOptions | undefined,
): void {
  if (tls || tlsOptions === undefined) return
  throw new TypeError(
    `The option tls is for URLs that begin with rediss or valkeys, but it came with ${maskUrl(url)}`,
  )
}

/**
 * Like `connectRedis`, but does not wait for the server. Calls reject with `EngineError` until it
 * is reachable.
 *
 * @example
 * ```ts
 * const holdfast = createHoldfast({ engine: await openRedis('redis://localhost:6379') })
 * ```
 */
export async function openRedis(
  url: string,
  options: RedisUrlOptions = {},
): Promise<
  Engine & {
    /** Rejects with `EngineError` if the server is unreachable or replies with an error. */
    ping(patienceMs?: number): Promise<void>
  }
> {
  const parsed = parseRedisUrl(url)
  const fromUrl = optionsFromUrl(parsed)
  const { port, settings, replicas } = resolveOptions({
    ...options,
    replicas: options.replicas ?? fromUrl.replicas,
    afterFailover: options.afterFailover ?? fromUrl.afterFailover,
  })
  warnUnknownOptions(options, CONNECT_OPTIONS, warn)
  const { tls } = options
  rejectUnusedTls(url, parsed, tls)
  if (tls !== undefined) warnUnknownOptions(tls, TLS_OPTIONS, warn)
  const writes = replicas && new ReplicaWrites(await portFromUrl(parsed, port, tls), replicas)
  return new RedisEngine(await portFromUrl(parsed, port, tls), settings, writes)
}

function optionsFromUrl({
  replicas,
  replicasTimeoutMs,
  afterFailover,
}: ParsedRedisUrl): RedisOptions {
  const timeout = replicasTimeoutMs === undefined ? {} : { timeoutMs: replicasTimeoutMs }
  return {
    ...(replicas === undefined ? {} : { replicas: { min: replicas, ...timeout } }),
    ...(afterFailover === undefined ? {} : { afterFailover }),
  }
}

function resolveAccessOptions(options: RedisOptions): AccessOptions {
  const { username, password, database, address } = options
  if (username !== undefined) checkString('username', username)
  if (password !== undefined && typeof password !== 'function') {
    // Keep the value out of the message: it may contain the secret.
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

function resolveOptions(options: RedisOptions & { readonly ttlMs?: number | undefined }): {
  port: PortOptions
  settings: RedisSettings
  replicas: ReplicaSettings | undefined
} {
  checkObject('options', options)
  const {
    prefix = 'holdfast:',
    commandTimeoutMs = 1000,
    connectTimeoutMs = DEFAULT_CONNECT_TIMEOUT_MS,
    fenceTtlMs = 86_400_000,
    replicas,
    afterFailover = 'grant',
    ttlMs: defaultTtlMs = 0,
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
    port: { clock, connectTimeoutMs, access: resolveAccessOptions(options) },
    settings: {
      clock,
      prefix,
      commandTimeoutMs,
      fenceTtlMs,
      waitsAfterFailover,
      defaultTtlMs,
      channel,
    },
    replicas:
      replicas === undefined ? undefined : resolveReplicaOptions(replicas, commandTimeoutMs),
  }
}
