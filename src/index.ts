import { hostname } from 'node:os'
import { warnIgnoredParameters, warnUnsupportedOptions } from './connect-options.ts'
import type { Clock, Random } from './core/contract/clock.ts'
import type { Engine } from './core/contract/engine.ts'
import { UnsupportedError } from './core/contract/errors.ts'
import type { Finding } from './core/contract/finding.ts'
import { Holdfast } from './core/holdfast.ts'
import type { RuntimeOptions } from './core/lease/runtime.ts'
import {
  asChecked,
  LEASE_OPTION_NAMES,
  optionNames,
  warnUnknownOptions,
} from './core/options/option-names.ts'
import {
  checkInteger,
  checkObject,
  DEFAULT_LEASE,
  formatValue,
  type LeaseOptions,
  leaseSettings,
  MAX_MS,
} from './core/options/options.ts'
import { sharedMemory } from './engines/memory/shared-store.ts'
import type { PostgresClient, PostgresOptions } from './engines/postgres/index.ts'
import type { QuorumOptions } from './engines/quorum/index.ts'
import type { RedisClient, RedisUrlOptions } from './engines/redis/index.ts'
import { programClock, systemClock } from './system/clock.ts'
import { asyncContext } from './system/context.ts'
import { readEnv } from './system/env.ts'
import { systemRandom } from './system/random.ts'
import { traces } from './system/traces.ts'
import { warn } from './system/warnings.ts'

export type {
  BreakReport,
  ForceReleaseOptions,
  HolderReport,
  ListOptions,
  LockReport,
  NamesOptions,
  WaiterReport,
} from './core/admin/inspection.ts'
export type { Clock, Random, Timer } from './core/contract/clock.ts'
export type * from './core/contract/engine.ts'
export {
  AcquireTimeoutError,
  DeadlockError,
  EngineError,
  type ErrorCode,
  HoldfastError,
  LeaseLostError,
  type LossReason,
  type NodeVote,
  type Outcome,
  QuorumError,
  ReplicaError,
  ShapeError,
  UnsupportedError,
} from './core/contract/errors.ts'
export type { Expectations, Finding, Severity } from './core/contract/finding.ts'
export type { OwnerInfo } from './core/contract/owner-info.ts'
export type { CloseOptions, Holdfast } from './core/holdfast.ts'
export type { HoldfastEvents, Listener } from './core/lease/events.ts'
export type { Lease, LeaseState } from './core/lease/lease.ts'
export type { AcquireTrace, HoldTrace, RenewedEntry, RenewTrace } from './core/lease/traces.ts'
export type { AllLocks, AllMember } from './core/locks/all.ts'
export type { AllLease } from './core/locks/all-lease.ts'
export type { CampaignOptions, Election, Leader, ObserveOptions } from './core/locks/election.ts'
export type { Leadership } from './core/locks/leadership.ts'
export type { Lock } from './core/locks/lock.ts'
export type { Mutex } from './core/locks/mutex.ts'
export { type OncePerOutcome, oncePer } from './core/locks/once-per.ts'
export type { ReadWriteLock } from './core/locks/read-write-lock.ts'
export type { PermitOptions, Semaphore, SemaphoreOptions } from './core/locks/semaphore.ts'
export type {
  AcquireOptions,
  HandoverOptions,
  LeaseOptions,
  MutexOptions,
  RenewOptions,
  RunOptions,
} from './core/options/options.ts'
export type { About, Enlisted, Place, RenewedPlace, Standing, Tell } from './deprecated.ts'

/** Options of a Holdfast; the lease options are defaults for all of its locks. */
export interface HoldfastOptions extends LeaseOptions {
  /**
   * How long a call keeps trying to reach an engine that does not answer: 1 to 2147483647, 5000 by
   * default. Waiting in a line is not limited by it.
   */
  readonly requestTimeoutMs?: number | undefined
  /**
   * How long `close` may take when the engine does not answer: 1 to 2147483647. 2000 by default, or
   * `requestTimeoutMs` where that is less.
   */
  readonly closeTimeoutMs?: number | undefined
  /** For tests: another clock than the system's. The engine must go by the same one. */
  readonly clock?: Clock | undefined
  /** For tests: another source of chance than the system's. */
  readonly random?: Random | undefined
}

const HOLDFAST: Readonly<Record<keyof HoldfastOptions, true>> = {
  ...LEASE_OPTION_NAMES,
  requestTimeoutMs: true,
  closeTimeoutMs: true,
  clock: true,
  random: true,
}

const OF_CREATE = optionNames<HoldfastOptions & { engine: Engine }>('createHoldfast', {
  ...HOLDFAST,
  engine: true,
})

/** A Holdfast on an engine that you made, such as `redis(client)` from `holdfast/redis`. */
export function createHoldfast(options: HoldfastOptions & { readonly engine: Engine }): Holdfast {
  const engine = (options as Partial<typeof options> | undefined)?.engine
  // Looked at first: an engine or a URL in place of the options is told so.
  if (typeof engine?.acquire !== 'function') {
    throw new TypeError(
      `engine must be an engine, got ${formatValue(engine)}. Make it of a client, as in ` +
        'createHoldfast({ engine: postgres(pool) }) with postgres from "holdfast/postgres" or redis ' +
        'from "holdfast/redis"; or hand a URL or a client to connect().',
    )
  }
  const parts = readOptions(options)
  warnUnknownOptions(options, OF_CREATE, warn)
  return new Holdfast({ ...parts, engine, clock: clockFor(engine, options) })
}

/** Options of `connect`: those of a Holdfast, and those of its connections. */
export type ConnectOptions = HoldfastOptions &
  Omit<RedisUrlOptions, 'clock'> &
  Pick<PostgresOptions, 'direct'> &
  Pick<QuorumOptions, 'nodeTimeoutMs'>

const OF_CONNECT = optionNames<ConnectOptions>('connect', {
  ...HOLDFAST,
  prefix: true,
  commandTimeoutMs: true,
  connectTimeoutMs: true,
  fenceTtlMs: true,
  replicas: true,
  afterFailover: true,
  username: true,
  password: true,
  database: true,
  address: true,
  tls: true,
  direct: true,
  nodeTimeoutMs: true,
})

/**
 * Connects to the engine that a URL names: `redis://[user:password@]host[:port][/database]`,
 * `rediss://` for TLS, `valkey://` and `valkeys://` likewise, each also with `+sentinel` or
 * `+cluster`, as in `redis+sentinel://host,host/name`; `unix:///path/of/a.sock?db=0`, also written
 * `redis+unix:` or `valkey+unix:`; `quorum:redis://a,redis://b,redis://c` for a majority of 3, 5, 7
 * or 9 servers; `postgres://user:password@host/database` by the package `pg`; `sqlite:./locks.db`
 * for the processes of one machine, `sqlite://machine` for those of all its users, or `memory:` for
 * locks within this process (a worker thread has its own). Whitespace around a URL is no part of
 * it. Any client that `redis(client)` or `postgres(client)` takes will do as well. Without either,
 * the environment's `HOLDFAST_URL` names the engine; where that is unset, locks are kept in the
 * SQLite file of this user, for the user's processes on this machine. Rejects with `EngineError`
 * when the engine cannot be reached, with `UnsupportedError` when nothing here serves the URL, and
 * with TypeError or RangeError when the URL or an option cannot be read.
 *
 * Call `close()` at the end: connections to a server keep the program running until then.
 */
export function connect(): Promise<Holdfast>
export function connect(
  to: URL | RedisClient | PostgresClient | ConnectOptions,
  options?: ConnectOptions,
): Promise<Holdfast>
export function connect(url: string, options?: ConnectOptions): Promise<Holdfast>
export async function connect(...given: readonly unknown[]): Promise<Holdfast> {
  const [to, options = {}] = (isTargetGiven(given) ? given : [defaultUrl(given[0]), ...given]) as [
    string | URL | RedisClient | PostgresClient,
    ConnectOptions?,
  ]
  const target = to instanceof URL ? to.href : to
  if (typeof target !== 'string' && libraryOf(target) === undefined) {
    throw new TypeError(
      `url must be a string, got ${classOf(to) ?? formatValue(to)}. For the default, call connect().`,
    )
  }
  // Read first: a wrong option must not leave a connection behind.
  const parts = readOptions(options)
  warnUnknownOptions(options, OF_CONNECT, warn)
  // A line break may come along from the file that the URL was read from.
  const engine = await engineFor(
    typeof target === 'string' ? target.trim() : target,
    asChecked(options),
  )
  tellDangers(engine, { ...parts.defaults, ...parts })
  return new Holdfast({ ...parts, engine, clock: clockFor(engine, options) })
}

/**
 * A URL that is `undefined` was meant to be one. To take the default then would be dangerous: where
 * the caller's variable is not set, a machine would lock for itself alone.
 */
function isTargetGiven(given: readonly unknown[]): boolean {
  if (given.length === 0) return false
  const [first] = given
  return (
    typeof first !== 'object' ||
    first === null ||
    first instanceof URL ||
    libraryOf(first) !== undefined ||
    (classOf(first) !== undefined && !mayBeOptions(first))
  )
}

/** Whether an object of a class of the program's own may carry options. */
function mayBeOptions(given: object): boolean {
  // An engine has things with the names of options.
  if (typeof (given as Partial<Engine>).acquire === 'function') return false
  return [...OF_CONNECT.all].some((name) => name in given)
}

/** What an object is that is no plain one: a promise or a client that nobody knows here. */
function classOf(given: unknown): string | undefined {
  if (typeof given !== 'object' || given === null) return undefined
  if ('then' in given) return 'a promise: await it first'
  const prototype: unknown = Object.getPrototypeOf(given)
  // A plain object may come from another realm, as those of a test do in jest.
  if (prototype === null || Object.getPrototypeOf(prototype) === null) return undefined
  return `an object of class ${given.constructor.name}`
}

/** Calls by which a client of each kind is known; not every client has all of them. */
const CALLS = {
  // The last is for a pool of node-redis, which the engine refuses with a reason.
  redis: ['sendCommand', 'call', 'customCommand', 'hGet'],
  postgres: ['query', 'unsafe', 'raw', 'execute', 'executeQuery', '$queryRawUnsafe'],
} as const

/** Taken for options, a client would lead to the file of this machine, and lock for it alone. */
function libraryOf(given: unknown): keyof typeof CALLS | undefined {
  const client = (given ?? {}) as Readonly<Record<string, unknown>>
  const can = (name: string): boolean => typeof client[name] === 'function'
  // Some clients of PostgreSQL are functions, and every function has a `call`.
  if (typeof given === 'object' && CALLS.redis.some(can)) return 'redis'
  return CALLS.postgres.some(can) ? 'postgres' : undefined
}

/** What clients of servers take in their options, and `connect` takes in its URL. */
const ADDRESS = ['url', 'host', 'port', 'socket', 'path', 'connectionString']

function defaultUrl(options: unknown): string {
  const url = readEnv('HOLDFAST_URL')
  if (url === '') {
    throw new TypeError(
      'HOLDFAST_URL must name an engine, and is empty. Give it a URL; or unset it, for locks in a ' +
        'file of this user on this machine.',
    )
  }
  const given = (options ?? {}) as Readonly<Record<string, unknown>>
  const address = ADDRESS.find((name) => given[name] !== undefined)
  // The program means a server; each machine would lock for itself alone.
  if (url === undefined && address !== undefined) {
    throw new TypeError(
      `connect takes no option ${address}: its first argument says where, as in ` +
        "connect('redis://localhost:6379', options).",
    )
  }
  return url ?? 'sqlite:'
}

/** Says what is dangerous, and makes nobody wait for it. */
function tellDangers(
  engine: Engine,
  { ttlMs, requestTimeoutMs }: { ttlMs: number; requestTimeoutMs: number },
): void {
  const diagnosis = engine.diagnose?.({ ttlMs, requestTimeoutMs, quick: true })
  const tell = (findings: readonly Finding[]): void => {
    for (const finding of findings) if (finding.severity === 'danger') warn(finding)
  }
  // Where the diagnosis fails, nothing is said: the first call for a lock will report the cause.
  diagnosis?.then(tell, () => undefined)
}

/** Engines whose locks are on this machine alone may have a clock of their own. Core goes by it. */
function clockFor(engine: Engine, { clock }: HoldfastOptions): Clock {
  const { clock: own } = engine as { readonly clock?: Partial<Clock> }
  if (clock !== undefined) return clock
  // An engine of a user's own may have something else by that name.
  if (typeof own?.now === 'function' && typeof own.setTimer === 'function') return own as Clock
  return engine.name === 'memory' ? programClock : systemClock
}

function readOptions(options: HoldfastOptions): Omit<RuntimeOptions, 'engine' | 'clock'> {
  checkObject('options', options)
  const { requestTimeoutMs = 5000, random = systemRandom } = options
  checkInteger('requestTimeoutMs', requestTimeoutMs, 1, MAX_MS)
  const { closeTimeoutMs = Math.min(2000, requestTimeoutMs) } = options
  checkInteger('closeTimeoutMs', closeTimeoutMs, 1, MAX_MS)
  const defaults = leaseSettings(options, DEFAULT_LEASE)
  return {
    random,
    defaults,
    requestTimeoutMs,
    closeTimeoutMs,
    host: hostname(),
    pid: process.pid,
    context: asyncContext(),
    traces,
    warn,
  }
}

type EngineOptions = HoldfastOptions &
  RedisUrlOptions &
  Pick<PostgresOptions, 'direct'> &
  Pick<QuorumOptions, 'nodeTimeoutMs'>

async function engineFor(
  url: string | RedisClient | PostgresClient,
  options: EngineOptions,
): Promise<Engine> {
  if (typeof url !== 'string') {
    if (libraryOf(url) === 'postgres') return await postgresAt(url as PostgresClient, options)
    warnUnsupportedOptions('redis', options, warn)
    const { connectRedis } = await import('./engines/redis/index.ts')
    return await connectRedis(url as RedisClient, options)
  }
  const scheme = /^([a-z][a-z0-9+.-]*):/i.exec(url)?.[1]?.toLowerCase()
  // What stands behind a plus tells how the servers are found.
  switch (scheme?.replace(/^((?:redis|valkey)s?)\+(?:sentinel|cluster)$/, '$1')) {
    case 'memory':
      return sharedMemory(options.clock)
    case 'redis':
    case 'rediss':
    case 'valkey':
    case 'valkeys':
    case 'unix':
    case 'redis+unix':
    case 'valkey+unix': {
      warnUnsupportedOptions('redis', options, warn)
      // Loaded when asked for, so that other engines do not pay for a Redis client.
      const { connectRedis } = await import('./engines/redis/index.ts')
      return await connectRedis(url, options)
    }
    case 'postgres':
    case 'postgresql':
      warnIgnoredParameters(url, OF_CONNECT.all, warn)
      return await postgresAt(url, options)
    case 'sqlite': {
      warnUnsupportedOptions('sqlite', options, warn)
      const { connectSqlite } = await import('./engines/sqlite/index.ts')
      return await connectSqlite(url, options)
    }
    case 'quorum':
      warnUnsupportedOptions('quorum', options, warn)
      return await quorumFor(url.slice('quorum:'.length), options)
    default: {
      const meant = /^[\w.-]+(:\d+)?$/.test(url) ? ` Did you mean redis://${url}?` : ''
      throw new UnsupportedError(
        `No engine serves ${scheme === undefined ? 'a URL without a scheme' : `${scheme}: URLs`}. ` +
          'Give connect, or HOLDFAST_URL where connect gets none, a redis://, rediss://, ' +
          `valkey://, valkeys://, unix://, postgres://, sqlite:, quorum: or memory: URL.${meant}`,
      )
    }
  }
}

async function postgresAt(to: string | PostgresClient, options: EngineOptions): Promise<Engine> {
  // Before it connects: that may fail for want of what had no effect, such as a password.
  warnUnsupportedOptions('postgres', options, warn)
  const { connectPostgres } = await import('./engines/postgres/index.ts')
  return await connectPostgres(to, options)
}

/** Where one URL of a list ends: a comma may stand in a password, `://` may not. */
const BETWEEN_URLS = /,(?=[a-z][a-z0-9+.-]*:\/\/)/i

async function quorumFor(list: string, options: EngineOptions): Promise<Engine> {
  const [{ maskUrl, openRedis }, { connectQuorum }] = await Promise.all([
    import('./engines/redis/index.ts'),
    import('./engines/quorum/index.ts'),
  ])
  const urls = list.split(BETWEEN_URLS).map((url) => url.trim())
  // A node may be away when the others start.
  const engines = await Promise.all(urls.map((url) => openRedis(url, options)))
  const names = urls.map(maskUrl)
  if (new Set(names).size < names.length) {
    throw new TypeError('The quorum: URL lists a server twice. List each server once.')
  }
  const { clock, nodeTimeoutMs, random } = options
  return await connectQuorum(engines, {
    names,
    ...(clock === undefined ? {} : { clock }),
    ...(random === undefined ? {} : { random }),
    ...(nodeTimeoutMs === undefined ? {} : { nodeTimeoutMs }),
  })
}
