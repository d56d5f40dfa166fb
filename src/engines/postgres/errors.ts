import { EngineError, type Outcome } from '../../core/contract/errors.ts'

/** Identifies a call in errors and logs. */
export interface PostgresTask {
  readonly operation: string
  readonly lock: string | undefined
}

const engine = 'postgres'

const MAX_CAUSE_DEPTH = 5

const UNREACHABLE = 'the connection failed; check that the server runs and can be reached'

const INCOMPLETE_SCHEMA =
  'a part of the schema holdfast is missing; unless a restore is under way, drop it, and the next ' +
  'call makes it anew: DROP SCHEMA holdfast CASCADE'

const TLS_REQUIRED =
  'the server does not let this user in without encryption; add ?sslmode=verify-full to the URL, ' +
  'or ssl to the options of the client; where that is refused too, check pg_hba.conf'

const UNTRUSTED_CERTIFICATE =
  "the server's certificate was not accepted; check the name that it is for, and give its " +
  'authority: sslrootcert=/path/of/ca.pem in the URL, or ssl.ca in the options of the client'

/** The SQLSTATE for an exceeded lock_timeout. */
export const LOCK_NOT_AVAILABLE = '55P03'

const CANNOT_CREATE_SCHEMA =
  'the user may not make the schema holdfast; the owner of the database does, with: ' +
  'npx holdfast postgres schema | psql'

const CLIENT_CLOSED_MESSAGES = [
  'after calling end', // pg
  'CONNECTION_ENDED', // postgres.js
  'Unable to acquire a connection', // Knex
  'already been destroyed', // Kysely
  'not Connected', // TypeORM
  'manager was closed', // Sequelize
  'PGlite is closed',
]

/**
 * Advice by client error message. These errors are not retried: it would not help, and each failed
 * attempt can occupy a server connection for a while.
 */
const CLIENT_ADVICE: readonly (readonly [RegExp, string])[] = [
  [
    /password must be a/,
    'the server asks for a password, and the client has none; put it into the URL, as in ' +
      'postgres://user:password@host:5432/database, or into the options of the client',
  ],
  [
    /not support SSL/,
    'the server takes no encrypted connections; turn them on there, or leave sslmode out of the ' +
      'URL and ssl out of the options of the client',
  ],
  [/^the ssl\w+ file /, 'a TLS file in the URL is not valid'],
  [/^(ENOENT|EACCES): .*, open /, 'a file that the URL or the client names cannot be read'],
  [
    new RegExp(CLIENT_CLOSED_MESSAGES.join('|')),
    'the client was closed; close the Holdfast first, and the client after it',
  ],
]

/** Advice by SQLSTATE prefix. The first match wins. */
const SERVER_ADVICE: readonly (readonly [string, string])[] = [
  ['28', 'the server does not accept the user or the password; check both, and pg_hba.conf'],
  ['3D000', 'there is no such database'],
  [
    '42501',
    'the user lacks a right; the owner of the schema grants it: GRANT USAGE ON SCHEMA holdfast ' +
      'TO app; GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA holdfast TO app; ' +
      'GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA holdfast TO app',
  ],
  // duplicate_table: the installer ran because another table is missing.
  ['42P07', INCOMPLETE_SCHEMA],
  [
    '25P02',
    'the client gave a connection with a transaction that has failed; end each by ROLLBACK ' +
      'before its connection goes back to the pool',
  ],
  ['25006', 'the server takes no writes: it is a replica, or default_transaction_read_only is on'],
  // Replicas cannot read unlogged tables, and wire-compatible databases lack other features.
  ['0A000', 'the server is a replica, or no whole PostgreSQL'],
  ['57P03', 'the server is starting or stopping'],
  ['57P0', 'the server ended the connection'],
  ['57014', 'the server cancelled the statement; statement_timeout is too short'],
  [
    LOCK_NOT_AVAILABLE,
    'another transaction keeps the tables of holdfast locked, such as a migration that goes on; ' +
      'once it has ended, the next call succeeds',
  ],
  ['53300', 'the server has no connection left; raise max_connections or use a pooler'],
  ['53100', 'the disk of the server is full'],
  ['53', 'the server is short of memory or room'],
  ['40', 'other calls on the same locks were in the way'],
  ['08', UNREACHABLE],
]

/** Also reported if pg_hba.conf has no entry for the user at all. */
const NOT_ENCRYPTED = /no encryption/

/** Node rejected the server's certificate. Excludes the server rejecting the client's. */
const CERTIFICATE_CODE = /^(?!ERR_SSL).*(CERT|UNABLE_TO_(GET|VERIFY))/

/** Conditions that may clear up, including a full disk and too many connections. */
const TRANSIENT_STATE = /^(08|40|53|57P0|57014|55P03|25006|25P02|0A000)/

const NOT_SENT_CODE = /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|EHOSTUNREACH|ENETUNREACH|ENOENT)$/

/** The SQLSTATEs for an undefined table, type, function or schema. */
export const MISSING_OBJECT: RegExp = /^(42P01|42704|42883|3F000)$/

/** Other codes can occur even though the server is reachable. */
const UNREACHABLE_CODE = /^(ECONN\w+|E\w+UNREACH|ENOTFOUND|EAI_AGAIN|ENOENT|ETIMEDOUT|EPIPE)$/

/** A driver's error, or an ORM's wrapper around one. */
interface ClientError {
  readonly code?: unknown
  readonly cause?: unknown
  /** Set by Prisma, whose own codes resemble SQLSTATEs. */
  readonly meta?: {
    readonly driverAdapterError?: { readonly cause?: unknown }
    readonly code?: unknown
  }
  readonly originalCode?: unknown
  /** Set by Sequelize. */
  readonly original?: unknown
}

/** The SQLSTATE of an error, or `''` if the error did not come from the server. */
export function sqlState(error: unknown): string {
  let current = error
  for (
    let depth = 0;
    depth < MAX_CAUSE_DEPTH && typeof current === 'object' && current !== null;
    depth++
  ) {
    const { meta, originalCode, code, cause, original } = current as ClientError
    const inner = meta?.driverAdapterError
    if (inner === undefined) {
      const state = originalCode ?? meta?.code ?? code
      // Excludes Node's codes, which have no digit, and Prisma's, such as P2010.
      if (typeof state === 'string' && /^(?!P[1-9])(?=.*\d)[0-9A-Z]{5}$/.test(state)) return state
    }
    current = inner ?? cause ?? original
  }
  return ''
}

/** Unwraps an ORM's error, which is less specific than the driver's. */
function rootCause(error: unknown): unknown {
  let current = error
  for (
    let depth = 0;
    depth < MAX_CAUSE_DEPTH && typeof current === 'object' && current !== null;
    depth++
  ) {
    const { meta, code, cause, original } = current as ClientError
    if (typeof code === 'string') return current
    current = meta?.driverAdapterError ?? cause ?? original
  }
  return error
}

function serverAdvice(state: string, message: string, operation: string): string | undefined {
  if (state === '42501' && operation === 'install') return CANNOT_CREATE_SCHEMA
  if (state === LOCK_NOT_AVAILABLE && message.includes('primary key')) return INCOMPLETE_SCHEMA
  if (state === '28000' && NOT_ENCRYPTED.test(message)) return TLS_REQUIRED
  // The missing object could also be unrelated to the schema, such as PL/pgSQL.
  if (MISSING_OBJECT.test(state) && message.includes('holdfast.')) return INCOMPLETE_SCHEMA
  return SERVER_ADVICE.find(([prefix]) => state.startsWith(prefix))?.[1]
}

export function toEngineError({ operation, lock }: PostgresTask, cause: unknown): EngineError {
  const state = sqlState(cause)
  const message = shortMessage(cause)
  if (message.startsWith('no connection within')) {
    const advice =
      'check that the server can be reached, or raise connectTimeoutMs or connect_timeout'
    return transientError({ operation, lock }, 'none', `${message}; ${advice}`)
  }
  const code = (rootCause(cause) as { code?: unknown } | undefined)?.code
  const clientAdvice =
    state === '' ? CLIENT_ADVICE.find(([pattern]) => pattern.test(message))?.[1] : undefined
  const advice = serverAdvice(state, message, operation) ?? clientAdvice
  const isUntrusted = typeof code === 'string' && CERTIFICATE_CODE.test(code)
  // A server error implies a rollback, unless it reports a lost connection.
  const isRolledBack = state !== '' && !/^(08|57P0)/.test(state)
  const isUnsent =
    clientAdvice !== undefined ||
    isUntrusted ||
    (typeof code === 'string' && NOT_SENT_CODE.test(code))
  const outcome: Outcome = isRolledBack || isUnsent ? 'none' : 'unknown'
  const isUnreachable = typeof code === 'string' && UNREACHABLE_CODE.test(code)
  const fallback = isUntrusted
    ? UNTRUSTED_CERTIFICATE
    : isUnreachable
      ? UNREACHABLE
      : 'the connection failed'
  const problem = advice ?? (state === '' ? fallback : 'the server refused the call')
  return new EngineError({
    engine,
    operation,
    outcome,
    transient: clientAdvice === undefined && (state === '' || TRANSIENT_STATE.test(state)),
    problem: `${problem} (${message})`,
    lock,
    cause,
  })
}

/** A retryable failure that the engine detected itself. */
export function transientError(
  { operation, lock }: PostgresTask,
  outcome: Outcome,
  problem: string,
): EngineError {
  return new EngineError({ engine, operation, outcome, transient: true, problem, lock })
}

export function isOutcomeUnknown(error: unknown): boolean {
  return error instanceof EngineError && error.outcome === 'unknown'
}

/** The root cause's message, on one line. */
export function shortMessage(thrown: unknown): string {
  const error = rootCause(thrown)
  // For a host with several addresses, Node throws an AggregateError with an empty message.
  const [first] = error instanceof AggregateError ? error.errors : [error]
  const fullMessage = first instanceof Error ? first.message : String(first)
  // Knex prefixes the statement, including its inlined argument.
  const message = fullMessage.replace(/^SELECT .* FOR UPDATE - /s, '')
  return (message.split('\n').findLast((line) => line.trim() !== '') ?? message).trim()
}

/** Copies a client's error without the statement and parameters that ORMs attach or quote. */
export function withoutStatement(thrown: unknown): Error {
  let error = rootCause(thrown) as ClientError
  for (let depth = 0; depth < MAX_CAUSE_DEPTH && error.cause instanceof Error; depth++) {
    error = error.cause
  }
  return Object.assign(new Error(shortMessage(error)), { code: sqlState(thrown) || error.code })
}
