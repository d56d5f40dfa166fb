import { createRequire } from 'node:module'
import { join } from 'node:path'
import { drizzle } from 'drizzle-orm/mysql2'
import createKnex, { type Knex } from 'knex'
import { CompiledQuery, Kysely, MysqlDialect } from 'kysely'
import { createPool, type PoolConnection, type PoolOptions } from 'mysql2'
import type { PoolConnection as PromiseConnection } from 'mysql2/promise'
import { Sequelize, type Transaction } from 'sequelize'
import { DataSource } from 'typeorm'
import { ecosystemModules, generatePrisma } from '../../support/package/ecosystem.ts'

export interface Library {
  /** The object that spreads statements over a pool. */
  readonly root: object
  transaction<T>(work: (transaction: object) => Promise<T>): Promise<T>
  /** Runs a statement that returns no rows, as an application would. */
  run(transaction: object, sql: string): Promise<unknown>
  close(): Promise<unknown>
}

/** `options` are those of mysql2. Libraries with another driver use the ones that it shares. */
export type OpenLibrary = (url: string, options?: PoolOptions) => Library | Promise<Library>

interface Queryable {
  query(sql: string): Promise<unknown>
}

const PRISMA_FILES = {
  'package.json': '{ "private": true }',
  'schema.prisma': `generator client {
  provider = "prisma-client-js"
  output   = "./generated"
}
datasource db {
  provider = "mysql"
}
model Stock {
  item  String @id
  count Int
}`,
}

let prismaFolder: Promise<string> | undefined

const query: Library['run'] = (transaction, sql) => (transaction as Queryable).query(sql)

function mariadbSettings(url: string, options: PoolOptions = {}): object {
  const { hostname, port, username, pathname } = new URL(url)
  const { rowsAsArray, nestTables, flags } = options
  const address = {
    host: hostname,
    port: Number(port),
    user: username,
    database: pathname.slice(1),
  }
  return { ...address, rowsAsArray, nestTables, foundRows: !flags?.includes('-FOUND_ROWS') }
}

async function between<T>(
  connection: Queryable & { release(): unknown },
  work: () => Promise<T>,
): Promise<T> {
  try {
    await connection.query('START TRANSACTION')
    const result = await work()
    await connection.query('COMMIT')
    return result
  } catch (error) {
    await connection.query('ROLLBACK')
    throw error
  } finally {
    await connection.release()
  }
}

export const ORMS: Record<string, OpenLibrary> = {
  Knex(url, options) {
    const root = createKnex({ client: 'mysql2', connection: { uri: url, ...options } as object })
    return {
      root,
      transaction: (work) => root.transaction(work),
      run: async (transaction, sql) => await (transaction as Knex).raw(sql),
      close: () => root.destroy(),
    }
  },
  Drizzle(url, options) {
    const pool = createPool({ uri: url, ...options }).promise()
    const root = drizzle({ client: pool })
    return {
      root,
      transaction: (work) => root.transaction(work),
      run: (transaction, sql) => (transaction as typeof root).execute(sql),
      close: () => pool.end(),
    }
  },
  Kysely(url, options) {
    const pool = createPool({ uri: url, ...options })
    const root = new Kysely({ dialect: new MysqlDialect({ pool }) })
    return {
      root,
      transaction: (work) => root.transaction().execute(work),
      run: (transaction, sql) => (transaction as typeof root).executeQuery(CompiledQuery.raw(sql)),
      close: () => root.destroy(),
    }
  },
  async TypeORM(url, extra) {
    const source = await new DataSource({ type: 'mysql', url, extra }).initialize()
    return {
      root: source.manager,
      transaction: (work) => source.transaction(work),
      run: query,
      close: () => source.destroy(),
    }
  },
  Sequelize(url, dialectOptions = {}) {
    const root = new Sequelize(url, { logging: false, dialectOptions })
    return {
      root,
      transaction: (work) => root.transaction(work),
      run: (transaction, sql) => root.query(sql, { transaction: transaction as Transaction }),
      close: () => root.close(),
    }
  },
  async Prisma(url, options) {
    prismaFolder ??= generatePrisma(PRISMA_FILES)
    const load = createRequire(join(await prismaFolder, 'any.js'))
    const adapter = new (load('@prisma/adapter-mariadb').PrismaMariaDb)(
      mariadbSettings(url, options),
    )
    const root = new (load('./generated').PrismaClient)({ adapter })
    return {
      root,
      transaction: (work) => root.$transaction(work, { maxWait: 30_000, timeout: 60_000 }),
      run: async (transaction, sql) => await (transaction as typeof root).$executeRawUnsafe(sql),
      close: () => root.$disconnect(),
    }
  },
}

export function openMysql2(url: string, options?: PoolOptions): Library {
  const root = createPool({ uri: url, ...options }).promise()
  return {
    root,
    async transaction(work) {
      const connection = await root.getConnection()
      return await between(connection, () => work(connection))
    },
    run: query,
    close: () => root.end(),
  }
}

/** Clients whose users begin and commit by hand. */
export const CONNECTIONS: Record<string, OpenLibrary> = {
  mysql2: openMysql2,
  'mysql2 with callbacks'(url, options) {
    const root = createPool({ uri: url, ...options })
    return {
      root,
      async transaction(work) {
        const wrapper: PromiseConnection = await root.promise().getConnection()
        return await between(wrapper, () => work(wrapper.connection))
      },
      run: (transaction, sql) => (transaction as PoolConnection).promise().query(sql),
      close: () => root.promise().end(),
    }
  },
  mariadb(url, options) {
    // Prisma's adapter depends on it.
    const { createPool } = createRequire(join(ecosystemModules, 'any.js'))('mariadb')
    const root = createPool(mariadbSettings(url, options))
    return {
      root,
      async transaction(work) {
        const connection = await root.getConnection()
        return await between(connection, () => work(connection))
      },
      run: query,
      close: () => root.end(),
    }
  },
  async "TypeORM's query runner"(url, extra) {
    const source = await new DataSource({ type: 'mysql', url, extra }).initialize()
    return {
      root: source,
      async transaction(work) {
        const runner = source.createQueryRunner()
        return await between(runner, () => work(runner))
      },
      run: query,
      close: () => source.destroy(),
    }
  },
}
