import type { EventEmitter } from 'node:events'
import type { Timer } from '../../core/contract/clock.ts'
import { formatValue } from '../../core/options/options.ts'
import { responsiveNow } from '../../core/timing/timeout.ts'
import { systemClock } from '../../system/clock.ts'
import { clearTimeout, setTimeout } from '../../system/timers.ts'
import { statementTimeout } from './statement-timeout.ts'

/** Runs one statement, whose parameters and answers are texts, and resolves to its rows. */
export type Query = (text: string, values: readonly string[]) => Promise<readonly PostgresRow[]>

/** A row by the names of its columns. */
export type PostgresRow = Readonly<Record<string, unknown>>

/**
 * The value of a column, whose name is one word in lower case. Many clients can be told to change
 * names, such as `two_words` to `TwoWords`.
 */
export function valueOf(row: PostgresRow | undefined, column: string): unknown {
  if (row === undefined || column in row) return row?.[column]
  return Object.entries(row).find(([name]) => name.toLowerCase() === column)?.[1]
}

/** A connection of the package `pg` that serves nobody else. */
export interface OwnConnection {
  readonly processID: number | null | undefined
  connect(): Promise<unknown>
  query(text: string): Promise<{ readonly rows: readonly PostgresRow[] }>
  end(): Promise<void>
  on(event: 'notification', listener: (message: { readonly payload?: string }) => void): unknown
  on(event: 'connect' | 'error' | 'end', listener: (error?: Error) => void): unknown
  readonly connection?: { readonly stream?: { destroy(error?: Error): unknown } }
}

/** How long a connection has to say goodbye. */
const GOODBYE_MS = 500

/** Ends a connection. One whose server is silent would keep the process running for long. */
export async function end(connection: OwnConnection): Promise<void> {
  const stream = connection.connection?.stream
  // After a goodbye whoever waits for it to connect would not be told that it never will.
  if (connection.processID === null && stream !== undefined) return void stream.destroy()
  const timer = setTimeout(() => connection.connection?.stream?.destroy(), GOODBYE_MS)
  try {
    await connection.end()
  } catch {
    // It was never there, or is gone already.
  } finally {
    clearTimeout(timer)
  }
}

/** What takes a statement and its parameters: `pg`, PGlite, TypeORM, or an object of your own. */
interface Querying {
  query(text: string, values?: string[]): PromiseLike<unknown>
}

/** postgres.js: `sql`, also that of a transaction. */
interface PostgresJs {
  unsafe(text: string, values?: never): PromiseLike<unknown>
}

/** Knex, also a transaction of it. */
interface Knex {
  raw(text: string, values: never): PromiseLike<unknown>
}

/** Kysely, also a transaction of it. */
interface Kysely {
  executeQuery(query: never): Promise<{ readonly rows: readonly unknown[] }>
}

/** Drizzle, also a transaction of it. */
interface Drizzle {
  execute(text: string): PromiseLike<unknown>
}

/** Prisma, also a transaction of it. */
interface Prisma {
  $queryRawUnsafe(text: string, ...values: never[]): PromiseLike<unknown>
}

/** Sequelize, whose statements take more than their parameters. */
interface Sequelize {
  getQueryInterface(): unknown
}

/** What Sequelize hands to the function that runs in a transaction. */
interface SequelizeTransaction {
  commit(): Promise<void>
  afterCommit(work: never): void
}

/** What most clients answer to a statement. */
interface Result {
  readonly rows: readonly PostgresRow[]
}

/** Everything that Holdfast can send statements through. */
export type PostgresClient =
  | Querying
  | PostgresJs
  | Knex
  | Kysely
  | Drizzle
  | Prisma
  | Sequelize
  | SequelizeTransaction

const INSTANCE =
  'a pool of pg, sql of postgres.js, or an instance of Knex, Kysely, Drizzle, Prisma, TypeORM, ' +
  'Sequelize or PGlite'
const TRANSACTION =
  'a client of pg after BEGIN, or what your library hands to the function that runs in a transaction'

type ClientFunction = (...args: unknown[]) => PromiseLike<unknown>

/**
 * The way to run statements through a client. Throws TypeError for anything else. On a `pg` pool
 * they have a timeout: it would keep a connection for ever whose server has gone silent.
 */
export function queryOf(client: unknown, caller: string, timeoutMs?: number): Query {
  if (timeoutMs !== undefined && isStockPool(client)) return poolQuery(client, timeoutMs)
  const call = isPool(client)
    ? (text: unknown, values: unknown) =>
        client.query(configOf(String(text), values as readonly string[], timeoutMs))
    : callOf(client)
  if (call === undefined) {
    const wanted = caller === 'guard' ? TRANSACTION : INSTANCE
    throw new TypeError(`${caller}() was given ${describe(client)}. Hand in ${wanted}.`)
  }
  return async (text, values) => {
    const answer = await call(text, values)
    if (isPool(client)) return lastRows(answer)
    return Array.isArray(answer) ? (answer as PostgresRow[]) : (answer as Result).rows
  }
}

/** Without parameters it is one message each way instead of four or five. */
function configOf(text: string, values: readonly string[], timeoutMs?: number): object {
  return { text: inlined(text, values), ...(timeoutMs && { query_timeout: timeoutMs }) }
}

/** The rows of the last of several statements. */
function lastRows(answer: unknown): readonly PostgresRow[] {
  const last = Array.isArray(answer) ? (answer as Result[]).at(-1) : (answer as Result)
  return last?.rows ?? []
}

/** A connection that a pool of `pg` lends. */
interface LentConnection {
  query(text: string): Promise<unknown>
  release(error?: unknown): void
  on(event: 'error', listener: (error: unknown) => void): unknown
  off(event: 'error', listener: (error: unknown) => void): unknown
}

/** A pool of `pg`, as far as it lends connections. */
interface LendingPool {
  readonly options: { readonly max?: number }
  readonly totalCount: number
  readonly idleCount: number
  connect(callback: (error: unknown, connection?: LentConnection) => void): void
}

/** A statement on a connection that stays lent until it is given back. */
interface Asked {
  readonly answer: Promise<unknown>
  giveBack(): void
}

/**
 * Sends a statement that gives no answer within a transaction of the program on one connection of
 * the pool after the other, as long as there are more. Resolves to no row where none answers.
 */
export async function askAround(
  pool: object,
  text: string,
  timeoutMs: number,
): Promise<readonly PostgresRow[]> {
  const lending = pool as LendingPool
  if (typeof lending.connect !== 'function') return []
  const hasMore = (): boolean =>
    lending.idleCount > 0 || lending.totalCount < (lending.options.max ?? 0)
  const all: Asked[] = []
  try {
    do {
      const asked = await ask(lending, text, timeoutMs)
      all.push(asked)
      const rows = lastRows(await asked.answer)
      if (valueOf(rows[0], 'answer') !== null) return rows
    } while (hasMore())
    return []
  } finally {
    // What came back last is lent first: the connection that the program had, as before.
    for (const asked of all.reverse()) asked.giveBack()
  }
}

/** A pool whose `query` was overridden must still see every statement. */
function isStockPool(client: unknown): boolean {
  if (!isPool(client)) return false
  let owner: object | null = client
  while (owner !== null && !Object.hasOwn(owner, 'query')) owner = Reflect.getPrototypeOf(owner)
  return owner !== null && Object.hasOwn(owner, 'connect') && Object.hasOwn(owner, 'idleCount')
}

/**
 * Like `pool.query` with `query_timeout`, except after a blocked event loop: `pg` would then drop
 * the connection without reading the reply. A statement that waited for a connection for longer
 * than `maxWaitMs` is not sent.
 */
export function poolQuery(pool: unknown, timeoutMs: number, maxWaitMs?: number): Query {
  return async (text, values) => {
    const sendBy = maxWaitMs && responsiveNow(systemClock) + maxWaitMs
    const asked = await ask(pool as LendingPool, inlined(text, values), timeoutMs, sendBy)
    try {
      return lastRows(await asked.answer)
    } finally {
      asked.giveBack()
    }
  }
}

function ask(pool: LendingPool, text: string, timeoutMs: number, sendBy?: number): Promise<Asked> {
  return new Promise((resolve, reject) => {
    // Not by its promise. The pool does not listen to what it lends, and an error that comes before
    // somebody else does would end the program.
    pool.connect((error, connection) => {
      if (connection === undefined) return reject(error as Error)
      const now = responsiveNow(systemClock)
      if (sendBy !== undefined && now > sendBy) {
        connection.release()
        return reject(new Error('timed out waiting for a connection'))
      }
      let failure: unknown
      let timer: Timer
      const failed = (reason: unknown): void => {
        failure = reason
      }
      connection.on('error', failed)
      const answer = new Promise((resolveAnswer, rejectAnswer) => {
        const fail = (reason: unknown): void => {
          failed(reason)
          rejectAnswer(reason as Error)
        }
        timer = statementTimeout(() => fail(new Error('Query read timeout')), timeoutMs, now)
        // As a string: pg copies a config object, which is measurably slower.
        connection.query(text).then((result) => {
          timer.cancel()
          resolveAnswer(result)
        }, fail)
      })
      resolve({
        answer,
        giveBack() {
          timer.cancel()
          connection.release(failure)
          connection.off('error', failed)
        },
      })
    })
  })
}

/** Whether it is a pool of `pg`. */
export function isPool(client: unknown): client is { query(config: object): PromiseLike<unknown> } {
  const { totalCount, query } = (client ?? {}) as { totalCount?: unknown; query?: unknown }
  return typeof totalCount === 'number' && typeof query === 'function'
}

/** The part of PGlite that reports an open transaction. */
export interface PGlite {
  exec(text: string, options: object): Promise<readonly Result[]>
  isInTransaction(): boolean
}

export function isPGlite(client: object): client is PGlite {
  return ['execProtocol', 'isInTransaction'].every((name) => methodOf(client, name) !== undefined)
}

/** They are told apart by what they can do: class names do not survive. */
function callOf(client: unknown): ClientFunction | undefined {
  if ((typeof client !== 'object' && typeof client !== 'function') || client === null) return
  const method = (name: string): ClientFunction | undefined => methodOf(client, name)
  const prisma = method('$queryRawUnsafe')
  if (prisma !== undefined) {
    return (text, values) => prisma(text, ...(values as readonly string[]))
  }
  const unsafe = method('unsafe')
  // A client without transactions may have a call of that name which only quotes.
  const isPostgresJs = ['begin', 'savepoint', 'release'].some((name) => method(name) !== undefined)
  if (unsafe !== undefined && isPostgresJs) return unsafe
  const kysely = method('executeQuery')
  if (kysely !== undefined) return (text, values) => kysely(compiled(text, values))
  const raw = method('raw')
  // Knex writes its parameters as question marks; ours are used once each, in their order.
  if (raw !== undefined) return (text, values) => raw(String(text).replace(/\$\d+/g, '?'), values)
  const execute = method('execute')
  if (execute !== undefined && method('select') !== undefined) {
    return (text, values) => execute(inlined(String(text), values as readonly string[]))
  }
  if (method('getQueryInterface') !== undefined) return sequelize(client, null)
  const { sequelize: above } = client as { readonly sequelize?: object }
  if (above !== undefined && method('afterCommit') !== undefined) return sequelize(above, client)
  return method('query')
}

function methodOf(client: object, name: string): ClientFunction | undefined {
  const found: unknown = (client as Readonly<Record<string, unknown>>)[name]
  return typeof found === 'function' ? (found.bind(client) as ClientFunction) : undefined
}

/** Sequelize looks for names behind dollars where it is given parameters, be it none. */
function sequelize(instance: object, transaction: object | null): ClientFunction | undefined {
  const query = methodOf(instance, 'query')
  return (
    query &&
    ((text, values) => {
      const bind = (values as readonly string[]).length > 0 ? { bind: values } : {}
      // Of a program with replicas one of them would be asked.
      return query(text, { type: 'SELECT', useMaster: true, transaction, ...bind })
    })
  )
}

/**
 * Refuses what is one connection or a transaction: a ROLLBACK of the program would undo the
 * renewals that went through it, and let a second holder in. This only gives an early error for
 * known clients; the server checks every call (`invocation.ts`).
 */
export function checkShared(client: PostgresClient): void {
  const below = clientBelow(client)
  const has = (name: string): boolean => methodOf(client, name) !== undefined
  const {
    isTransaction: isOne,
    queryRunner,
    ctx,
  } = client as {
    readonly isTransaction?: unknown
    readonly queryRunner?: object
    /** Of pg-promise, for a task as well. */
    readonly ctx?: { readonly isTX?: boolean }
  }
  const isTransaction =
    isOne === true ||
    queryRunner !== undefined ||
    ctx?.isTX !== undefined ||
    ['rollback', 'savepoint', 'rollbackTransaction', 'afterCommit'].some(has) ||
    (has('$queryRawUnsafe') && !(has('$transaction') && has('$connect')))
  // A client of `pg` that is no pool.
  if (!isTransaction && !('connectionParameters' in below)) return
  throw new TypeError(
    'postgres() was given a single connection or a transaction: a ROLLBACK of yours would undo ' +
      'what Holdfast wrote there, and let a second holder in. Hand in the pool, or the instance ' +
      'that begins your transactions.',
  )
}

/** Where `pg`, Knex and Sequelize keep the size of their pools. Their transactions have none. */
interface PoolOwner {
  readonly options?: { readonly max?: number }
  readonly client?: { readonly pool?: { readonly max?: number } }
  readonly connectionManager?: { readonly pool?: { readonly maxSize?: number } }
}

/** Whether the client is known to spread its statements over several connections. */
export function usesSeveralConnections(given: PostgresClient): boolean {
  const { $client: owner = given } = given as { readonly $client?: object }
  const { options, client, connectionManager } = owner as PoolOwner
  const size = isPool(owner)
    ? options?.max
    : (client?.pool?.max ?? connectionManager?.pool?.maxSize)
  return size !== undefined && size > 1
}

/** Whether a transaction belongs to postgres.js 3, directly or through Drizzle. */
export function isPostgresJs3(transaction: PostgresClient): boolean {
  const { session } = transaction as { readonly session?: { readonly client?: object } }
  const sql = session?.client ?? transaction
  if (methodOf(sql, 'typed') === undefined) return false
  // postgres.js does not expose its version. A query is not sent until it is awaited.
  const query = methodOf(sql, 'unsafe')?.('')
  return query !== undefined && 'canceller' in query
}

/** What `CompiledQuery.raw` of Kysely makes. */
function compiled(sql: unknown, parameters: unknown): object {
  const query = { kind: 'RawNode', sqlFragments: [sql], parameters: [] }
  return { sql, parameters, query, queryId: { queryId: 'holdfast' } }
}

/** The statement with its parameters in place. Drizzle takes them only by a tag of its own. */
export function inlined(text: string, values: readonly string[]): string {
  const [value] = values
  if (value !== undefined && values.length === 1) {
    // Each take and release of a lock comes by here: a pattern would take longer.
    const at = text.indexOf('$1')
    return text.slice(0, at) + quoted(value) + text.slice(at + 2)
  }
  return text.replace(/\$(\d+)/g, (_, number: string) => quoted(values[Number(number) - 1] ?? ''))
}

/** `$` and `?` are escaped because some clients replace placeholders even inside a literal. */
function quoted(value: string): string {
  return `E'${value.replace(/[\\'$?]/g, (char) => `\\x${char.charCodeAt(0).toString(16)}`)}'`
}

/** Settings of a connection that is silent for long, and must not be taken for one that works. */
export const LISTENING: object = {
  keepAlive: true,
  connectionTimeoutMillis: 5000,
  fallback_application_name: 'holdfast',
}

/** A pool of `pg`, as far as it tells how to make one more connection. */
interface Pool {
  readonly options: object
  readonly Client: new (options: object) => OwnConnection
}

/** Makes one more connection like those of a pool of `pg`. */
export function connectionLike(client: object): (() => OwnConnection) | undefined {
  const { Client, options } = client as Partial<Pool>
  if (typeof Client !== 'function' || typeof options !== 'object') return undefined
  return () => new Client(ownSettings(options))
}

/**
 * A pool of `pg` tells of a connection that breaks while nobody uses it, and where the program does
 * not listen, that ends the program. Renewals keep such a connection open all the time.
 */
export function outliveBreaks(client: object): void {
  const { on, listenerCount } = client as Partial<EventEmitter>
  if (!isPool(client) || on === undefined || listenerCount?.call(client, 'error') !== 0) return
  on.call(client, 'error', () => undefined)
}

/** The client that Drizzle was made with, or the pool that TypeORM made; any other one itself. */
export function clientBelow(client: PostgresClient): object {
  const { $client } = client as { readonly $client?: object | null }
  const pool = (client as TypeOrm).driver?.master
  return $client ?? (isPool(pool) ? pool : client)
}

/** A data source of TypeORM, which keeps the pool of the primary here. */
interface TypeOrm {
  readonly driver?: { readonly master?: unknown } | null
}

/** The pool hides its password from a spread. */
function ownSettings(options: { readonly password?: unknown }): object {
  const { password } = options
  return { ...options, ...(password === undefined ? {} : { password }), ...LISTENING }
}

function describe(given: unknown): string {
  if (typeof given === 'string') return 'a text; connect() takes a URL'
  if (typeof given === 'object' && given !== null && 'then' in given) {
    return 'a promise; await it first'
  }
  return formatValue(given)
}
