/** A supported database client, or one of its transactions. */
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

/** Only for `guard`. */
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
