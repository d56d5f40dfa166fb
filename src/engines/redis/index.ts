import type { Engine } from '../../core/contract/engine.ts'
import { optionNames, warnUnknownOptions } from '../../core/options/option-names.ts'
import { warn } from '../../system/warnings.ts'
import { connected } from '../shared/connected.ts'
import { readEngineUrl } from '../shared/url-settings.ts'
import type { AccessOptions, Address } from './clients/base/transport.ts'
import { addressOf, maskUrl, type ParsedRedisUrl, parseRedisUrl } from './clients/base/url.ts'
import type { RedisClient } from './clients/detect.ts'
import { type TlsOptions, transportFromUrl } from './clients/from-url.ts'
import { SharedTransport } from './clients/shared-transport.ts'
import { ReplicaWrites } from './commands/replica-writes.ts'
import { RedisEngine } from './engine.ts'
import { type RedisOptions, resolveOptions } from './options/options.ts'
import type { ReplicaOptions } from './options/replicas.ts'

export { StaleFenceError } from '../../core/contract/errors.ts'
export { type FencedWrite, fencedSet, fenceGuard } from './fenced-set.ts'
export type { AccessOptions, Address, RedisClient, RedisOptions, ReplicaOptions, TlsOptions }
export { maskUrl }

const COMMON_OPTIONS = {
  prefix: true,
  commandTimeoutMs: true,
  connectTimeoutMs: true,
  fenceTtlMs: true,
  replicas: true,
  afterFailover: true,
  singleServer: true,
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
  const { transportOptions, settings, replicas } = resolveOptions(options)
  const { commandTimeoutMs } = settings
  // A timeout closes the connection and WAIT blocks it, so engines share connections only if these
  // settings match.
  const share = (...key: number[]) =>
    new SharedTransport(client, transportOptions, [commandTimeoutMs, ...key])
  const writes = replicas && new ReplicaWrites(share(replicas.min, replicas.timeoutMs), replicas)
  return new RedisEngine(share(), settings, writes)
}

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
 * `ttlMs` is the usual lease TTL, for which a recovery pause is reported.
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
  return await connected(engine)
}

function openFromClient(client: RedisClient, options: RedisUrlOptions): RedisEngine {
  warnUnknownOptions(options, CONNECT_OPTIONS, warn)
  if (options.tls === undefined) return engineFromClient(client, options)
  throw new TypeError(
    'The option tls applies only to URLs. Set the certificates on the client instead.',
  )
}

/** Ignoring the option would leave the user believing that the connection is encrypted. */
function rejectUnusedTls(
  url: string,
  { tls }: ParsedRedisUrl,
  tlsOptions: TlsOptions | undefined,
): void {
  if (tls || tlsOptions === undefined) return
  throw new TypeError(`The option tls requires a rediss or valkeys URL, got ${maskUrl(url)}`)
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
    ping(minTimeoutMs?: number): Promise<void>
  }
> {
  const engine = await (typeof url === 'string'
    ? engineFromUrl(...readEngineUrl(url, options))
    : engineFromUrl(url, options))
  warnUnknownOptions(options, CONNECT_OPTIONS, warn)
  return engine
}

async function engineFromUrl(url: string, options: RedisUrlOptions): Promise<RedisEngine> {
  const parsed = parseRedisUrl(url)
  const { replicas: min, replicasTimeoutMs: timeoutMs } = parsed
  const { transportOptions, settings, replicas } = resolveOptions({
    ...options,
    replicas: options.replicas ?? (min === undefined ? undefined : { min, timeoutMs }),
    afterFailover: options.afterFailover ?? parsed.afterFailover,
    singleServer: options.singleServer ?? parsed.singleServer,
  })
  const { tls } = options
  rejectUnusedTls(url, parsed, tls)
  if (tls !== undefined) warnUnknownOptions(tls, TLS_OPTIONS, warn)
  const writes =
    replicas && new ReplicaWrites(await transportFromUrl(parsed, transportOptions, tls), replicas)
  return new RedisEngine(
    await transportFromUrl(parsed, transportOptions, tls),
    { ...settings, url: addressOf(url, options.database) },
    writes,
  )
}
