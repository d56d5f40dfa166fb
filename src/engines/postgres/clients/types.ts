/**
 * A client on which Holdfast can store locks: a `pg` pool, Drizzle, TypeORM or pg-promise on such a
 * pool, PGlite, or one of Neon's clients. With any other library, pass the database's URL.
 */
export type PostgresEngineClient = PgPool | DrizzleOnPg | DataSource | PgPromise | PGlite | NeonHttp

interface PgPool {
  readonly totalCount: number
  readonly idleCount: number
  query(text: string): PromiseLike<unknown>
}

/** Its declared type often lacks `$client`, but its other drivers do not return `rows`. */
interface DrizzleOnPg {
  readonly $with: unknown
  readonly rollback?: never
  execute(text: string): PromiseLike<{ readonly rows: unknown }>
}

interface DataSource {
  readonly driver: object
  readonly isInitialized: boolean
}

interface PgPromise {
  readonly $pool: object
}

interface PGlite {
  readonly execProtocol: unknown
  isInTransaction(): boolean
}

interface NeonHttp {
  (strings: TemplateStringsArray): unknown
  readonly query: unknown
  readonly unsafe: unknown
  readonly transaction: unknown
}

/** A database library whose transactions `guard` and `onceIn` take, or one of those transactions. */
export type PostgresClient =
  | Querying
  | PostgresJs
  | Knex
  | Kysely
  | Drizzle
  | Prisma
  | Prisma8Transaction
  | Sequelize
  | SequelizeTransaction

/** `pg`, PGlite, TypeORM, or your own adapter. */
interface Querying {
  query(text: string, values?: string[]): PromiseLike<unknown>
}

interface PostgresJs {
  unsafe(text: string, values?: never): PromiseLike<unknown>
}

interface Knex {
  raw(text: string, values: never): PromiseLike<unknown>
}

interface Kysely {
  executeQuery(query: never): Promise<{ readonly rows: readonly unknown[] }>
}

interface Drizzle {
  execute(text: string): PromiseLike<unknown>
}

interface Prisma {
  $queryRawUnsafe(text: string, ...values: never[]): PromiseLike<unknown>
}

interface Prisma8Transaction {
  readonly orm: unknown
  readonly invalidated: boolean
  query(plan: never): PromiseLike<unknown>
}

interface Sequelize {
  getQueryInterface(): unknown
}

interface SequelizeTransaction {
  commit(): Promise<void>
  afterCommit(work: never): void
}
