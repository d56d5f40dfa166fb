import { EngineError, type Outcome } from '../../core/contract/errors.ts'

/** What a call needs to be named in its error. */
export interface PostgresTask {
  readonly operation: string
  readonly lock: string | undefined
}

const engine = 'postgres'

const UNREACHED = 'the connection failed; check that the server runs and can be reached'

const IN_PART =
  'a part of the schema holdfast is missing; unless a restore is under way, drop it, and the next ' +
  'call makes it anew: DROP SCHEMA holdfast CASCADE'

const UNENCRYPTED =
  'the server does not let this user in without encryption; add ?sslmode=verify-full to the URL, ' +
  'or ssl to the options of the client; where that is refused too, check pg_hba.conf'

const DISTRUSTED =
  "the server's certificate was not accepted; check the name that it is for, and give its " +
  'authority: sslrootcert=/path/of/ca.pem in the URL, or ssl.ca in the options of the client'

/** The state of a statement that another transaction kept waiting for longer than lock_timeout. */
export const LOCKED_OUT = '55P03'

const MAY_NOT_MAKE =
  'the user may not make the schema holdfast; the owner of the database does, with: ' +
  'npx holdfast postgres schema | psql'

/** What clients say that were closed. */
const CLOSED = [
  'after calling end', // pg
  'CONNECTION_ENDED', // postgres.js
  'Unable to acquire a connection', // Knex
  'already been destroyed', // Kysely
  'not Connected', // TypeORM
  'manager was closed', // Sequelize
  'PGlite is closed',
]

/**
 * What clients say themselves, and what helps. To ask again would not, and each connection that was
 * refused may stay open in the server for a while.
 */
const BY_CLIENT: readonly (readonly [RegExp, string])[] = [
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
  [/^(ENOENT|EACCES): .*, open /, 'a file that the URL or the client names cannot be read'],
  [
    new RegExp(CLOSED.join('|')),
    'the client was closed; close the Holdfast first, and the client after it',
  ],
]

/** What the server says by its five characters, and what helps. The first that begins so counts. */
const ADVICE: readonly (readonly [string, string])[] = [
  ['28', 'the server does not accept the user or the password; check both, and pg_hba.conf'],
  ['3D000', 'there is no such database'],
  [
    '42501',
    'the user lacks a right; the owner of the schema grants it: GRANT USAGE ON SCHEMA holdfast ' +
      'TO app; GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA holdfast TO app; ' +
      'GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA holdfast TO app',
  ],
  // Made once more, since another one is missing.
  ['42P07', IN_PART],
  [
    '25P02',
    'the client gave a connection with a transaction that has failed; end each by ROLLBACK ' +
      'before its connection goes back to the pool',
  ],
  ['25006', 'the server takes no writes: it is a replica, or default_transaction_read_only is on'],
  // Replicas have no unlogged tables, and others that speak like PostgreSQL lack other things.
  ['0A000', 'the server is a replica, or no whole PostgreSQL'],
  ['57P03', 'the server is starting or stopping'],
  ['57P0', 'the server ended the connection'],
  ['57014', 'the server cancelled the statement; statement_timeout is too short'],
  [
    LOCKED_OUT,
    'another transaction keeps the tables of holdfast locked, such as a migration that goes on; ' +
      'once it has ended, the next call succeeds',
  ],
  ['53300', 'the server has no connection left; raise max_connections or use a pooler'],
  ['53100', 'the disk of the server is full'],
  ['53', 'the server is short of memory or room'],
  ['40', 'other calls on the same locks were in the way'],
  ['08', UNREACHED],
]

/** The server says this also where pg_hba.conf lets the user in by no way at all. */
const NOT_ENCRYPTED = /no encryption/

/** Node's codes for a certificate that it does not accept, but not for one that the server refused. */
const CERTIFICATE = /^(?!ERR_SSL).*(CERT|UNABLE_TO_(GET|VERIFY))/

/** They pass by themselves. A full disk and a lack of connections may, too. */
const TRANSIENT = /^(08|40|53|57P0|57014|55P03|25006|25P02|0A000)/

/** The statement never reached a server. */
const NOT_SENT = /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|EHOSTUNREACH|ENETUNREACH|ENOENT)$/

/** Something of the schema is missing: tables, their types, functions, or all of it. */
export const MISSING: RegExp = /^(42P01|42704|42883|3F000)$/

/** No server, or none that goes on. All else may be wrong with a server that runs. */
const AWAY = /^(ECONN\w+|E\w+UNREACH|ENOTFOUND|EAI_AGAIN|ENOENT|ETIMEDOUT|EPIPE)$/

/** What clients throw, some of them around what another one threw. */
interface Thrown {
  readonly code?: unknown
  readonly cause?: unknown
  /** Of Prisma, whose own codes look like those of a server. */
  readonly meta?: {
    readonly driverAdapterError?: { readonly cause?: unknown }
    readonly code?: unknown
  }
  readonly originalCode?: unknown
  /** Of Sequelize. */
  readonly original?: unknown
}

/** The state that a server reported with an error, five characters; `''` where it said nothing. */
export function sqlState(error: unknown): string {
  let one = error
  for (let depth = 0; depth < 5 && typeof one === 'object' && one !== null; depth++) {
    const { meta, originalCode, code, cause, original } = one as Thrown
    const inner = meta?.driverAdapterError
    if (inner === undefined) {
      const state = originalCode ?? meta?.code ?? code
      // The codes of Node have no digit, and those of Prisma begin like P2010.
      if (typeof state === 'string' && /^(?!P[1-9])(?=.*\d)[0-9A-Z]{5}$/.test(state)) return state
    }
    one = inner ?? cause ?? original
  }
  return ''
}

/** What was thrown first: an ORM wraps it, and says less itself. */
function origin(error: unknown): unknown {
  let one = error
  for (let depth = 0; depth < 5 && typeof one === 'object' && one !== null; depth++) {
    const { meta, code, cause, original } = one as Thrown
    if (typeof code === 'string') return one
    one = meta?.driverAdapterError ?? cause ?? original
  }
  return error
}

function adviceOn(state: string, message: string, operation: string): string | undefined {
  if (state === '42501' && operation === 'install') return MAY_NOT_MAKE
  if (state === '28000' && NOT_ENCRYPTED.test(message)) return UNENCRYPTED
  // The server may also lack something else, such as PL/pgSQL.
  if (MISSING.test(state) && message.includes('holdfast.')) return IN_PART
  return ADVICE.find(([start]) => state.startsWith(start))?.[1]
}

/** What the core is told when a statement failed. */
export function engineError({ operation, lock }: PostgresTask, cause: unknown): EngineError {
  const state = sqlState(cause)
  const first = origin(cause)
  const message = shortMessage(cause)
  const code = (first as { code?: unknown } | undefined)?.code
  // It did not get as far as to ask.
  const own = state === '' ? BY_CLIENT.find(([said]) => said.test(message))?.[1] : undefined
  const advice = adviceOn(state, message, operation) ?? own
  const isDistrusted = typeof code === 'string' && CERTIFICATE.test(code)
  // Whatever the server answers with an error it has rolled back, unless it broke off.
  const isAnswer = state !== '' && !/^(08|57P0)/.test(state)
  const isUnsent =
    own !== undefined || isDistrusted || (typeof code === 'string' && NOT_SENT.test(code))
  const outcome: Outcome = isAnswer || isUnsent ? 'none' : 'unknown'
  const isAway = typeof code === 'string' && AWAY.test(code)
  const failed = isDistrusted ? DISTRUSTED : isAway ? UNREACHED : 'the connection failed'
  const problem = advice ?? (state === '' ? failed : 'the server refused the call')
  return new EngineError({
    engine,
    operation,
    outcome,
    transient: own === undefined && (state === '' || TRANSIENT.test(state)),
    problem: `${problem} (${message})`,
    lock,
    cause,
  })
}

/** A failure that the server did not tell of, and that may be gone the next time. */
export function passing(
  { operation, lock }: PostgresTask,
  outcome: Outcome,
  problem: string,
): EngineError {
  return new EngineError({ engine, operation, outcome, transient: true, problem, lock })
}

/** What went wrong first, in a line. */
export function shortMessage(thrown: unknown): string {
  const error = origin(thrown)
  // Node gathers what each address of a host answered, and leaves the message empty.
  const [first] = error instanceof AggregateError ? error.errors : [error]
  const whole = first instanceof Error ? first.message : String(first)
  // Knex prefixes the statement, including its inlined argument.
  const message = whole.replace(/^SELECT .* FOR UPDATE - /s, '')
  return (message.split('\n').findLast((line) => line.trim() !== '') ?? message).trim()
}
