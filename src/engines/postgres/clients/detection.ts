import type { Result } from './query.ts'
import type { PostgresClient } from './types.ts'

export type ClientFunction = (...args: unknown[]) => PromiseLike<unknown>

export function boundMethod(client: object, name: string): ClientFunction | undefined {
  const member: unknown = (client as Readonly<Record<string, unknown>>)[name]
  return typeof member === 'function' ? (member.bind(client) as ClientFunction) : undefined
}

export function isPgPool(
  client: unknown,
): client is { query(config: object): PromiseLike<unknown> } {
  const { totalCount, query } = (client ?? {}) as { totalCount?: unknown; query?: unknown }
  return typeof totalCount === 'number' && typeof query === 'function'
}

/** A pool whose `query` was overridden must still see every statement. */
export function isStockPool(client: unknown): boolean {
  if (!isPgPool(client)) return false
  let owner: object | null = client
  while (owner !== null && !Object.hasOwn(owner, 'query')) owner = Reflect.getPrototypeOf(owner)
  return owner !== null && Object.hasOwn(owner, 'connect') && Object.hasOwn(owner, 'idleCount')
}

/** The part of PGlite that reports an open transaction. */
export interface PGlite {
  exec(text: string, options: object): Promise<readonly Result[]>
  isInTransaction(): boolean
}

export function isPGlite(client: object): client is PGlite {
  return ['execProtocol', 'isInTransaction'].every(
    (name) => boundMethod(client, name) !== undefined,
  )
}

/** A client or transaction of Prisma 8, whose `query` takes a plan instead of SQL text. */
export interface Prisma8 {
  readonly raw: {
    sql(parts: readonly string[]): { returnsRow(columns: object): { build(): unknown } }
  }
  query(plan: unknown): PromiseLike<unknown>
}

export function isPrisma8(client: unknown): client is Prisma8 {
  const { raw, orm, contract } = (client ?? {}) as Partial<
    Prisma8 & Record<'orm' | 'contract', object>
  >
  // The serverless client has no `orm`.
  return typeof raw?.sql === 'function' && (orm ?? contract) !== undefined
}

/** Whether a transaction belongs to postgres.js 3, directly or through Drizzle. */
export function isPostgresJs3(transaction: PostgresClient): boolean {
  const { session } = transaction as { readonly session?: { readonly client?: object } }
  const sql = session?.client ?? transaction
  if (boundMethod(sql, 'typed') === undefined) return false
  // postgres.js does not expose its version. A query is not sent until it is awaited.
  const query = boundMethod(sql, 'unsafe')?.('')
  return query !== undefined && 'canceller' in query
}

/** A TypeORM data source. `master` is the primary's pool. */
interface TypeOrm {
  readonly driver?: { readonly master?: unknown } | null
}

/** The client underneath Drizzle or the pool underneath TypeORM. Other clients are unchanged. */
export function unwrapClient(client: PostgresClient): object {
  const { $client } = client as { readonly $client?: object | null }
  const pool = (client as TypeOrm).driver?.master
  return $client ?? (isPgPool(pool) ? pool : client)
}

/**
 * Rejects a transaction or a single connection, on which the application's ROLLBACK could undo a
 * renewal and admit a second holder. This is only an early error for known clients: invocation.ts
 * checks every call.
 */
export function assertNotTransaction(client: PostgresClient): void {
  const inner = unwrapClient(client)
  const has = (name: string): boolean => boundMethod(client, name) !== undefined
  const {
    isTransaction: transactionFlag,
    queryRunner,
    ctx,
  } = client as {
    readonly isTransaction?: unknown
    readonly queryRunner?: object
    /** Set by pg-promise for both transactions and tasks. */
    readonly ctx?: { readonly isTX?: boolean }
  }
  const isTransaction =
    transactionFlag === true ||
    queryRunner !== undefined ||
    ctx?.isTX !== undefined ||
    ['rollback', 'savepoint', 'rollbackTransaction', 'afterCommit'].some(has) ||
    (has('$queryRawUnsafe') && !(has('$transaction') && has('$connect')))
  // `connectionParameters` identifies a `pg.Client`.
  if (!isTransaction && !('connectionParameters' in inner)) return
  throw new TypeError(
    'postgres() was given a single connection or a transaction, where a ' +
      'ROLLBACK would undo the lock and admit a second holder. Pass the pool, or ' +
      'the instance that starts your transactions.',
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
  const size = isPgPool(owner)
    ? options?.max
    : (client?.pool?.max ?? connectionManager?.pool?.maxSize)
  return size !== undefined && size > 1
}
