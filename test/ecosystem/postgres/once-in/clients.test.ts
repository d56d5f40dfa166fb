// @module-tag ecosystem
// @module-tag older-drivers
// @module-tag postgresql
// @module-tag pgbouncer
import { createRequire } from 'node:module'
import { join } from 'node:path'
import type { PGlite, Transaction as PGliteTransaction } from '@electric-sql/pglite'
import { sql as text } from 'drizzle-orm'
import { drizzle } from 'drizzle-orm/node-postgres'
import { drizzle as drizzleOnPGlite } from 'drizzle-orm/pglite'
import { drizzle as drizzleOnPostgresJs } from 'drizzle-orm/postgres-js'
import { onceIn } from 'holdfast/postgres'
import knex, { type Knex } from 'knex'
import { Kysely, ParseJSONResultsPlugin, PostgresDialect, sql, type Transaction } from 'kysely'
import pg from 'pg'
import postgresJs from 'postgres'
import { Sequelize, type Transaction as SequelizeTransaction } from 'sequelize'
import { DataSource, type EntityManager } from 'typeorm'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { olderDriver } from '../../../support/package/ecosystem.ts'
import { startPostgres } from '../../../support/servers/postgres.ts'
import { startPglite } from '../pglite.ts'
import { prismaProject } from '../prisma.ts'
import { ReadSplittingClient } from '../read-splitting.ts'
import { describeLibraries, itRunsOnce, type Opened, opened, TABLES } from './scenarios.ts'

/** The savepoint travels with the claim. */
const GROUPED = { first: 4, replay: 3 }
const SEPARATE = { first: 5, replay: 4 }
/** The work gets a nested transaction, and the driver describes a statement that has parameters. */
const POSTGRES_JS = { first: 6, replay: 3 }

interface DrizzleTransaction {
  execute(statement: unknown): PromiseLike<unknown>
}

interface Prisma {
  $queryRawUnsafe(text: string): Promise<unknown>
  $transaction(work: (transaction: Prisma) => Promise<unknown>, options: object): Promise<unknown>
  $disconnect(): Promise<void>
}

interface PgPromise {
  query(text: string): Promise<unknown>
  tx(work: (transaction: PgPromise) => Promise<unknown>): Promise<unknown>
  readonly $pool: pg.Pool
}

function throughPg(pool: pg.Pool, wrap = (one: pg.PoolClient): Pick<pg.Client, 'query'> => one) {
  return opened<Pick<pg.Client, 'query'>>({
    pool,
    async transaction(work) {
      const one = await pool.connect()
      try {
        await one.query('BEGIN')
        const result = await work(wrap(one))
        await one.query('COMMIT')
        return result
      } catch (error) {
        await one.query('ROLLBACK')
        throw error
      } finally {
        one.release()
      }
    },
    execute: (one, statement) => one.query(statement),
    close: () => pool.end(),
  })
}

function throughDrizzle(
  db: { transaction(work: (one: DrizzleTransaction) => Promise<unknown>): Promise<unknown> },
  close: () => Promise<unknown>,
): Opened {
  return opened<DrizzleTransaction>({
    pool: db,
    transaction: (work) => db.transaction(work),
    execute: (one, statement) => one.execute(text.raw(statement)),
    close,
  })
}

describeLibraries({
  pg: { roundTrips: GROUPED, open: (url) => throughPg(new pg.Pool({ connectionString: url })) },
  'an adapter that has only query()': {
    roundTrips: SEPARATE,
    open: (url) =>
      throughPg(new pg.Pool({ connectionString: url }), (one) => ({ query: one.query.bind(one) })),
  },
  'pg-promise': {
    roundTrips: GROUPED,
    open(url) {
      const create = olderDriver('pg-promise') as (options: object) => (url: string) => PgPromise
      const db = create({ noWarnings: true })(url)
      return opened<PgPromise>({
        pool: db,
        transaction: (work) => db.tx(work),
        execute: (one, statement) => one.query(statement),
        close: () => db.$pool.end(),
      })
    },
  },
  'postgres.js': {
    roundTrips: POSTGRES_JS,
    open(url) {
      const db = postgresJs(url, { prepare: false, onnotice: () => {} })
      return opened<postgresJs.TransactionSql>({
        pool: db,
        transaction: (work) => db.begin(work),
        execute: (one, statement) => one.unsafe(statement),
        close: () => db.end(),
      })
    },
  },
  Drizzle: {
    roundTrips: GROUPED,
    open(url) {
      const db = drizzle(url)
      return throughDrizzle(db, () => db.$client.end())
    },
  },
  'Drizzle on postgres.js': {
    roundTrips: POSTGRES_JS,
    open(url) {
      const db = drizzleOnPostgresJs(postgresJs(url, { prepare: false }))
      return throughDrizzle(db, () => db.$client.end())
    },
  },
  Knex: {
    roundTrips: GROUPED,
    open(url) {
      const db = knex({ client: 'pg', connection: url })
      return opened<Knex.Transaction>({
        pool: db,
        transaction: (work) => db.transaction(work),
        execute: (one, statement) => one.raw(statement),
        close: () => db.destroy(),
      })
    },
  },
  Kysely: {
    roundTrips: SEPARATE,
    open(url) {
      const dialect = new PostgresDialect({ pool: new pg.Pool({ connectionString: url }) })
      const db = new Kysely<object>({ dialect, plugins: [new ParseJSONResultsPlugin()] })
      return opened<Transaction<object>>({
        pool: db,
        transaction: (work) => db.transaction().execute(work),
        execute: (one, statement) => sql.raw(statement).execute(one),
        close: () => db.destroy(),
      })
    },
  },
  'Prisma 7': {
    roundTrips: SEPARATE,
    async open(url) {
      const load = createRequire(join(await prismaProject(), 'any.js'))
      const { PrismaClient } = load('./generated') as { PrismaClient: new (o: object) => Prisma }
      const { PrismaPg } = load('@prisma/adapter-pg') as { PrismaPg: new (o: object) => object }
      const db = new PrismaClient({ adapter: new PrismaPg({ connectionString: url }) })
      return opened<Prisma>({
        pool: db,
        transaction: (work) => db.$transaction(work, { maxWait: 60_000, timeout: 60_000 }),
        execute: (one, statement) => one.$queryRawUnsafe(statement),
        close: () => db.$disconnect(),
      })
    },
  },
  TypeORM: {
    roundTrips: SEPARATE,
    async open(url) {
      const db = await new DataSource({ type: 'postgres', url }).initialize()
      return opened<EntityManager>({
        pool: db.manager,
        transaction: (work) => db.transaction(work),
        execute: (one, statement) => one.query(statement),
        close: () => db.destroy(),
      })
    },
  },
  Sequelize: {
    roundTrips: GROUPED,
    open(url) {
      const db = new Sequelize(url, { logging: false })
      return opened<SequelizeTransaction>({
        pool: db,
        transaction: (work) => db.transaction(work),
        execute: (one, statement) => db.query(statement, { transaction: one }),
        close: () => db.close(),
      })
    },
  },
})

describe.each(['directly', 'through Drizzle'])('onceIn with PGlite %s', (way) => {
  let db: PGlite
  let client: Opened
  beforeAll(async () => {
    db = await startPglite()
    await db.exec(TABLES)
    const close = () => db.close()
    client =
      way === 'directly'
        ? opened<PGliteTransaction>({
            pool: db,
            transaction: (work) => db.transaction(work),
            execute: (one, statement) => one.query(statement),
            close,
          })
        : throughDrizzle(drizzleOnPGlite(db), close)
  })
  afterAll(() => client.close())

  itRunsOnce(
    () => client,
    (statement) => db.query(statement),
  )
})

describe('onceIn', () => {
  it('sends nothing that a proxy would route to a replica', async () => {
    await using server = await startPostgres()
    const pool = new pg.Pool({ connectionString: server.url, Client: ReadSplittingClient })
    const client = throughPg(pool)
    await pool.query(TABLES)
    for (const result of ['first', 'second']) {
      expect(await client.transaction((one) => onceIn(one, 'key', () => result))).toBe('first')
    }
    await client.close()
  })

  it('stores nothing if the work calls rollback() of postgres.js, and refuses version 3', async () => {
    await using server = await startPostgres()
    const [db, old] = [postgresJs, olderDriver('postgres') as typeof postgresJs].map((driver) =>
      driver(server.url),
    ) as [postgresJs.Sql, postgresJs.Sql]
    await db.unsafe(TABLES)
    await db.begin(async (one) => {
      const undone = onceIn(one, 'key', async (inner) => void (await inner.rollback()))
      await expect(undone).rejects.toMatchObject({ code: 'TRANSACTION_ROLLED_BACK' })
    })
    const pay = (one: postgresJs.TransactionSql) => onceIn(one, 'key', () => 'paid')
    await expect(old.begin(pay)).rejects.toThrow('npm install postgres@4')
    expect(await db.begin(pay)).toBe('paid')
    await Promise.all([db.end(), old.end()])
  })
})
