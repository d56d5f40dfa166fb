import type { Clock } from '../../core/contract/clock.ts'
import type { Engine } from '../../core/contract/engine.ts'
import { EngineError, UnsupportedError } from '../../core/contract/errors.ts'
import { optionNames, warnUnknownOptions } from '../../core/options/option-names.ts'
import { checkInteger, checkObject, formatValue, MAX_MS } from '../../core/options/options.ts'
import { startTimeout } from '../../core/timing/timeout.ts'
import { systemClock } from '../../system/clock.ts'
import { runOutsideContext } from '../../system/context.ts'
import { loadPackage } from '../../system/packages.ts'
import { warn } from '../../system/warnings.ts'
import {
  askAround,
  checkShared,
  clientBelow,
  connectionLike,
  end,
  inlined,
  isPGlite,
  isPool,
  LISTENING,
  type OwnConnection,
  outliveBreaks,
  type PostgresClient,
  poolQuery,
  type Query,
  queryOf,
} from './clients.ts'
import { PostgresEngine } from './engine.ts'
import { LOCKED_OUT, sqlState } from './errors.ts'
import {
  invokeOnClient,
  invokeOnOwnPool,
  invokeOnPGlite,
  invokeOnSharedPool,
} from './invocation.ts'
import { Ear, earOf } from './notifications.ts'

export { guard } from './guard.ts'
export { postgresSchema } from './schema.ts'
export type { PostgresClient }

/** How locks are kept in PostgreSQL. */
export interface PostgresOptions {
  /**
   * URL of the server itself, for the one connection on which this process hears of its grants;
   * needed where the client's connections lead through a pooler in transaction mode, and where the
   * client is none of `pg`, which it is made with. By default it is made like those of a `pg` pool.
   * Without one, or with `false`, a process that waits looks 50 times a second.
   */
  readonly direct?: string | false | undefined
  /**
   * How long one statement may take: 1 to 2147483647, 1000 by default. While the pool is busy, the
   * observed wait for a connection is added, up to ten times this value.
   */
  readonly commandTimeoutMs?: number | undefined
  /** For tests: another clock than the system's. */
  readonly clock?: Clock | undefined
}

const NAMES = optionNames<PostgresOptions>('postgres', {
  direct: true,
  commandTimeoutMs: true,
  clock: true,
})

/**
 * Locks in a PostgreSQL database through the client you have: a pool of `pg`, `sql` of postgres.js,
 * or an instance of Knex, Kysely, Drizzle, Prisma, TypeORM, Sequelize or PGlite. Every call is one
 * statement in a transaction of its own, which any pooler passes on. The schema `holdfast` is made
 * by the first call where it is missing. Throws TypeError or RangeError for wrong arguments, and
 * `UnsupportedError` where `direct` needs `pg` and that is not installed.
 */
export function postgres(client: PostgresClient, options: PostgresOptions = {}): Engine {
  queryOf(client, 'postgres')
  checkShared(client)
  checkObject('options', options)
  warnUnknownOptions(options, NAMES, warn)
  return engineThrough(client, options)
}

function engineThrough(client: PostgresClient, options: PostgresOptions): PostgresEngine {
  const { direct, clock, commandTimeoutMs } = readOptions(options)
  const below = clientBelow(client)
  outliveBreaks(below)
  const make = connectionFor(direct, () => connectionLike(below))
  // What Drizzle and TypeORM send goes through the pool below them.
  const pool = isPool(below) ? below : undefined
  const ask = queryOf(pool ?? client, 'postgres', commandTimeoutMs)
  const query: Query = (text, values) => runOutsideContext(() => ask(text, values))
  const elsewhere: Query = (text, values) =>
    runOutsideContext(() => askAround(below, inlined(text, values), commandTimeoutMs))
  return new PostgresEngine({
    clock,
    commandTimeoutMs,
    query,
    invoke: pool
      ? invokeOnSharedPool(query, elsewhere)
      : isPGlite(below)
        ? invokeOnPGlite(below)
        : invokeOnClient(query),
    takesSeveral: pool !== undefined,
    ear: make && earOf(below, { address: direct || undefined, clock }, make),
  })
}

/**
 * Connects to a `postgres:` or `postgresql:` URL by the package `pg`, or where a client of yours
 * does. Rejects with `EngineError` when there is no answer, with `UnsupportedError` where `pg` is
 * missing, and with TypeError when the URL cannot be read.
 */
export async function connectPostgres(
  to: string | PostgresClient,
  options: PostgresOptions = {},
): Promise<Engine> {
  if (typeof to !== 'string') {
    queryOf(to, 'connect')
    checkShared(to)
  }
  const engine = typeof to === 'string' ? engineAt(to, options) : engineThrough(to, options)
  warnUnknownOptions(options, NAMES, warn)
  for (let tries = 1; ; tries++) {
    try {
      await engine.open()
      return engine
    } catch (error) {
      // A migration that keeps the schema locked has often ended by the next try.
      const mayPass =
        error instanceof EngineError &&
        (error.outcome === 'unknown' || sqlState(error.cause) === LOCKED_OUT)
      if (mayPass && tries < OPEN_TRIES) continue
      await engine.close()
      throw error
    }
  }
}

function engineAt(url: string, options: PostgresOptions): PostgresEngine {
  checkUrl('The postgres URL', url)
  const { direct, clock, commandTimeoutMs } = readOptions(options)
  const make = connectionFor(direct, () => connectionTo(url))
  const { Client, Pool } = loadPg()
  const connections = new Set<OwnConnection>()
  // The pool itself tells of a connection only once that stands.
  class KnownClient extends Client {
    constructor(settings: object) {
      super(settings)
      connections.add(this)
      const giveUp = (): unknown =>
        this.connection?.stream?.destroy(new Error('connection timeout'))
      const timer = startTimeout(systemClock, giveUp, commandTimeoutMs)
      this.on('connect', () => timer.cancel())
      this.on('end', () => {
        timer.cancel()
        connections.delete(this)
      })
    }
  }
  const pool = new Pool({
    Client: KnownClient,
    connectionString: url,
    max: CONNECTIONS,
    fallback_application_name: 'holdfast',
    // Only bounds the queue during an outage: this timer of pg also counts a blocked event loop.
    connectionTimeoutMillis: Math.min(MAX_MS, commandTimeoutMs + 60_000),
    keepAlive: true,
  })
  // A connection that breaks while nobody uses it would end the program.
  pool.on('error', () => undefined)
  const query = poolQuery(pool, commandTimeoutMs, commandTimeoutMs)
  return new PostgresEngine({
    clock,
    commandTimeoutMs,
    query,
    invoke: invokeOnOwnPool(query),
    takesSeveral: true,
    ear: make && new Ear(make, clock),
    async end() {
      await Promise.all([pool.end(), ...[...connections].map((connection) => end(connection))])
    },
  })
}

/** Calls are short, and those of one lock wait for each other in the server. */
const CONNECTIONS = 5

/** To make the schema may take longer than a call; the next try then finds it made. */
const OPEN_TRIES = 3

/** What Holdfast uses of the package `pg`. */
interface Pg {
  readonly Client: new (options: object) => OwnConnection
  readonly Pool: new (
    options: object,
  ) => PostgresClient & {
    on(event: 'error', listener: () => void): unknown
    end(): Promise<void>
  }
}

function loadPg(): Pg {
  try {
    return loadPackage('pg') as Pg
  } catch (error) {
    if ((error as { code?: unknown }).code !== 'MODULE_NOT_FOUND') throw error
    throw new UnsupportedError(
      'PostgreSQL is reached by the package pg, which is not installed here: npm install pg. ' +
        'Another client will do with postgres(client) from "holdfast/postgres".',
    )
  }
}

function connectionTo(url: string): () => OwnConnection {
  const { Client } = loadPg()
  return () => new Client({ connectionString: url, ...LISTENING })
}

function checkUrl(what: string, url: unknown): asserts url is string {
  if (typeof url === 'string' && /^postgres(ql)?:\/\//i.test(url)) {
    // Where a socket is named behind it, `pg` takes an address without a host.
    const whole = url.replace('@/', '@socket/')
    // Two hosts without a port would pass for the name of one.
    if (URL.canParse(whole) && !new URL(whole).host.includes(',')) return
  }
  // Nothing of it is shown: it may hold a password.
  throw new TypeError(
    `${what} cannot be read. Write postgres://user:password@host:5432/database, with one host, and ` +
      'with / ? # @ : % in the password as %2F %3F %23 %40 %3A %25.',
  )
}

function readOptions(options: PostgresOptions) {
  checkObject('options', options)
  const { direct, commandTimeoutMs = 1000, clock = systemClock } = options
  checkInteger('commandTimeoutMs', commandTimeoutMs, 1, MAX_MS)
  if (direct !== undefined && direct !== false) {
    if (typeof direct !== 'string') {
      throw new TypeError(`direct must be a URL or false, got ${formatValue(direct)}.`)
    }
    checkUrl('The URL in the option direct', direct)
  }
  return { direct, commandTimeoutMs, clock }
}

/** How the connection that listens is made; `undefined` where there is to be none. */
function connectionFor(
  direct: string | false | undefined,
  byDefault: () => (() => OwnConnection) | undefined,
): (() => OwnConnection) | undefined {
  if (direct === false) return undefined
  return direct === undefined ? byDefault() : connectionTo(direct)
}
