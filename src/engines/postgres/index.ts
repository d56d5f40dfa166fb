import type { Clock } from '../../core/contract/clock.ts'
import type { Engine } from '../../core/contract/engine.ts'
import { EngineError } from '../../core/contract/errors.ts'
import { optionNames, warnUnknownOptions } from '../../core/options/option-names.ts'
import { optionalDuration } from '../../core/options/options.ts'
import { checkObject, formatValue } from '../../core/options/validation.ts'
import { systemClock } from '../../system/clock.ts'
import { runOutsideContext } from '../../system/context.ts'
import { warn } from '../../system/warnings.ts'
import { createQuery } from './clients/adapters.ts'
import { assertNotTransaction, isPGlite, isPgPool, unwrapClient } from './clients/detection.ts'
import {
  type Connector,
  connectorFromPool,
  connectorFromUrl,
  createOwnPool,
} from './clients/pg-connections.ts'
import { ignoreIdleErrors, queryOtherConnections } from './clients/pg-pool.ts'
import { inlineParameters, type Query } from './clients/query.ts'
import type { PostgresClient } from './clients/types.ts'
import { PostgresEngine } from './engine.ts'
import { LOCK_NOT_AVAILABLE, sqlState } from './errors.ts'
import {
  invokeOnClient,
  invokeOnOwnPool,
  invokeOnPGlite,
  invokeOnSharedPool,
} from './invocation.ts'
import { Listener, sharedListener } from './listener.ts'
import { addressOf } from './url.ts'

export { guard } from './guard.ts'
export { postgresSchema } from './schema.ts'
export type { PostgresClient }

/** Options for `postgres()` and `connectPostgres()`. */
export interface PostgresOptions {
  /**
   * A URL that reaches the server directly, for the one connection that receives grants by
   * LISTEN/NOTIFY. Requires `pg`. Set it if your client is not based on a `pg` pool, or connects
   * through a pooler in transaction mode. Defaults to the settings of your `pg` pool. Without such
   * a connection, or with `false`, waiters poll every 20 ms.
   */
  readonly direct?: string | false | undefined
  /**
   * How long one statement may take: 1 to 2147483647, 1000 by default. While the pool is busy, the
   * observed wait for a connection is added, up to ten times this value.
   */
  readonly commandTimeoutMs?: number | undefined
  /** Replaces the system clock, for tests. */
  readonly clock?: Clock | undefined
}

const OPTION_NAMES = optionNames<PostgresOptions>('postgres', {
  direct: true,
  commandTimeoutMs: true,
  clock: true,
})

/** Installing the schema may outlast the timeout. The next attempt then finds it installed. */
const MAX_OPEN_ATTEMPTS = 3

/**
 * Creates an engine that stores locks in PostgreSQL through your client: a `pg` pool, a postgres.js
 * `sql`, or a Knex, Kysely, Drizzle, Prisma, TypeORM, Sequelize or PGlite instance. Every call is
 * one statement in its own transaction, so it works through any pooler. The first call creates the
 * `holdfast` schema if it is missing.
 *
 * Throws TypeError or RangeError for invalid arguments, and `UnsupportedError` if `direct` is a URL
 * and `pg` is not installed.
 *
 * @example
 * ```ts
 * const pool = new pg.Pool({ connectionString: 'postgres://localhost/shop' })
 * const holdfast = createHoldfast({ engine: postgres(pool) })
 * ```
 */
export function postgres(client: PostgresClient, options: PostgresOptions = {}): Engine {
  createQuery(client, 'postgres')
  assertNotTransaction(client)
  checkObject('options', options)
  warnUnknownOptions(options, OPTION_NAMES, warn)
  return createEngineForClient(client, options)
}

function createEngineForClient(client: PostgresClient, options: PostgresOptions): PostgresEngine {
  const { direct, clock, commandTimeoutMs } = readOptions(options)
  const inner = unwrapClient(client)
  ignoreIdleErrors(inner)
  const connector = chooseConnector(direct, () => connectorFromPool(inner))
  // Bypass Drizzle and TypeORM if they wrap a `pg` pool.
  const pool = isPgPool(inner) ? inner : undefined
  const clientQuery = createQuery(pool ?? client, 'postgres', commandTimeoutMs)
  const query: Query = (text, values) => runOutsideContext(() => clientQuery(text, values))
  const queryOthers: Query = (text, values) =>
    runOutsideContext(() =>
      queryOtherConnections(inner, inlineParameters(text, values), commandTimeoutMs),
    )
  return new PostgresEngine({
    clock,
    commandTimeoutMs,
    query,
    invoke: pool
      ? invokeOnSharedPool(query, queryOthers)
      : isPGlite(inner)
        ? invokeOnPGlite(inner)
        : invokeOnClient(query),
    isMultiStatement: pool !== undefined,
    listener:
      connector && sharedListener(inner, { address: direct || undefined, clock }, connector),
  })
}

/**
 * Creates an engine and verifies the connection. Takes your client, or a `postgres:` or
 * `postgresql:` URL, which requires `pg`. Rejects with `EngineError` if the server is unreachable,
 * `UnsupportedError` if `pg` is missing, and TypeError for an invalid URL.
 *
 * @example
 * ```ts
 * const engine = await connectPostgres('postgres://localhost/shop')
 * const holdfast = createHoldfast({ engine })
 * ```
 */
export async function connectPostgres(
  to: string | PostgresClient,
  options: PostgresOptions = {},
): Promise<Engine> {
  if (typeof to !== 'string') {
    createQuery(to, 'connect')
    assertNotTransaction(to)
  }
  const engine =
    typeof to === 'string' ? createEngineForUrl(to, options) : createEngineForClient(to, options)
  warnUnknownOptions(options, OPTION_NAMES, warn)
  for (let attempt = 1; ; attempt++) {
    try {
      await engine.open()
      return engine
    } catch (error) {
      // A migration that blocks the schema has often finished by the next attempt.
      const isRetryable =
        error instanceof EngineError &&
        (error.outcome === 'unknown' || sqlState(error.cause) === LOCK_NOT_AVAILABLE)
      if (isRetryable && attempt < MAX_OPEN_ATTEMPTS) continue
      await engine.close()
      throw error
    }
  }
}

function createEngineForUrl(url: string, options: PostgresOptions): PostgresEngine {
  checkUrl('The postgres URL', url)
  const { direct, clock, commandTimeoutMs } = readOptions(options)
  const connector = chooseConnector(direct, () => connectorFromUrl(url))
  const { query, closePool } = createOwnPool(url, commandTimeoutMs)
  return new PostgresEngine({
    clock,
    commandTimeoutMs,
    query,
    invoke: invokeOnOwnPool(query),
    isMultiStatement: true,
    listener: connector && new Listener(connector, clock),
    closePool,
    address: addressOf(url),
  })
}

function checkUrl(label: string, url: unknown): asserts url is string {
  if (typeof url === 'string' && /^postgres(ql)?:\/\//i.test(url)) {
    // `pg` accepts an empty host if the query string names a Unix socket.
    const withHost = url.replace('@/', '@socket/')
    // A host list without ports would parse as one host name.
    if (URL.canParse(withHost) && !new URL(withHost).host.includes(',')) return
  }
  // The message omits the URL, which may contain a password.
  throw new TypeError(
    `${label} cannot be read. Write postgres://user:password@host:5432/database, with one host, and ` +
      'with / ? # @ : % in the password as %2F %3F %23 %40 %3A %25.',
  )
}

function readOptions(options: PostgresOptions) {
  checkObject('options', options)
  const { direct, clock = systemClock } = options
  const commandTimeoutMs = optionalDuration('commandTimeoutMs', options.commandTimeoutMs, 1) ?? 1000
  if (direct !== undefined && direct !== false) {
    if (typeof direct !== 'string') {
      throw new TypeError(`direct must be a URL or false, got ${formatValue(direct)}.`)
    }
    checkUrl('The URL in the option direct', direct)
  }
  return { direct, commandTimeoutMs, clock }
}

/** How the listener connects, or `undefined` for no listener. */
function chooseConnector(
  direct: string | false | undefined,
  fallback: () => Connector | undefined,
): Connector | undefined {
  if (direct === false) return undefined
  return direct === undefined ? fallback() : connectorFromUrl(direct)
}
