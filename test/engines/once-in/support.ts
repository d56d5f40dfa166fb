import { randomUUID } from 'node:crypto'
import type { JsonResult } from 'holdfast'
import * as mysqlApi from 'holdfast/mysql'
import * as postgresApi from 'holdfast/postgres'
import { createPool } from 'mysql2/promise'
import pg from 'pg'
import { afterAll, beforeAll, describe, onTestFinished } from 'vitest'
import { startMysql } from '../../support/servers/mysql.ts'
import { startPostgres } from '../../support/servers/postgres.ts'
import { until } from '../../support/until.ts'

/** A connection or pool of `pg` or `mysql2`. */
export interface Client {
  query(sql: string): Promise<unknown>
}

type Pool = Client & {
  take(): Promise<Client & { release(): void }>
  end(): Promise<void>
}

interface Api {
  readonly onceIn: <T>(
    transaction: Client,
    key: string,
    work: (transaction: Client) => T | PromiseLike<T>,
    options?: postgresApi.OnceInOptions,
  ) => Promise<JsonResult<T>>
  readonly forgetResultIn: (transaction: Client, key: string) => Promise<boolean>
  readonly pruneResultsIn: (transaction: Client) => Promise<number>
  readonly onceInSchema: () => string
}

interface Server extends AsyncDisposable {
  readonly url: string
  /** Creates a schema on PostgreSQL, or a database on MySQL, and connects to it. */
  open(name: string): Promise<Pool>
  /** Whether a statement waits for another transaction's row. */
  hasWaiter(): Promise<boolean>
}

/** An application's tables: `holdfast_result`, and a ledger without a unique column. */
export interface Shop {
  readonly pool: Client
  /** Commits if `work` returns, and otherwise rolls back. */
  readonly transaction: <T>(work: (tx: Client) => Promise<T>, level?: string) => Promise<T>
  /** A connection without a transaction. */
  readonly connection: () => Promise<Client>
  /** Debits `key` once in a transaction of its own, and resolves to the receipt. */
  readonly pay: (key: string, options?: postgresApi.OnceInOptions) => Promise<string>
  /** The committed entries of the ledger, sorted. */
  readonly ledger: () => Promise<string[]>
  /** Lets the `keepMs` of every result pass. */
  readonly expire: () => Promise<unknown>
}

export interface Database extends Api {
  readonly engine: 'postgres' | 'mysql'
  readonly url: () => string
  readonly openShop: () => Promise<Shop>
  readonly untilBlocked: () => Promise<unknown>
}

export async function rows(client: Client, sql: string): Promise<Record<string, unknown>[]> {
  const reply = await client.query(sql)
  return Array.isArray(reply) ? reply[0] : (reply as pg.QueryResult).rows
}

/** Work that adds an entry to the ledger, and returns a new receipt. */
export const debit = (entry: string) => async (tx: Client) => {
  await tx.query(`INSERT INTO ledger VALUES ('${entry}')`)
  return randomUUID() as string
}

export const DECLINED = new Error('declined')

/** Work that writes, and then fails. */
export const decline = (entry: string) => async (tx: Client) => {
  await debit(entry)(tx)
  throw DECLINED
}

async function postgresServer(): Promise<Server> {
  const server = await startPostgres()
  const admin = new pg.Client(server.url)
  await admin.connect()
  return {
    url: server.url,
    async open(name) {
      await admin.query(`CREATE SCHEMA ${name}`)
      const pool = new pg.Pool({ connectionString: server.url, options: `-c search_path=${name}` })
      pool.on('error', () => {})
      return Object.assign(pool, { take: () => pool.connect() })
    },
    hasWaiter: async () => (await rows(admin, 'SELECT FROM pg_locks WHERE NOT granted')).length > 0,
    async [Symbol.asyncDispose]() {
      await admin.end()
      await server[Symbol.asyncDispose]()
    },
  }
}

async function mysqlServer(flavor: 'mysql' | 'mariadb'): Promise<Server> {
  const server = await startMysql({ flavor })
  return {
    url: server.url,
    async open(name) {
      await server.query(`CREATE DATABASE ${name}`)
      const pool = createPool(server.url.replace(/app$/, name))
      return Object.assign(pool, { take: () => pool.getConnection() })
    },
    // Frequent reads of INNODB_TRX would keep its cache from being refreshed.
    hasWaiter: async () =>
      JSON.stringify(await server.query('SHOW ENGINE INNODB STATUS')).includes('LOCK WAIT'),
    [Symbol.asyncDispose]: () => server[Symbol.asyncDispose](),
  }
}

async function createShop(pool: Pool, api: Api): Promise<Shop> {
  onTestFinished(() => pool.end())
  await pool.query(api.onceInSchema())
  await pool.query('CREATE TABLE ledger (entry varchar(100))')
  const transaction: Shop['transaction'] = async (work, level) => {
    const tx = await pool.take()
    try {
      const isolation = level === undefined ? [] : [`SET TRANSACTION ISOLATION LEVEL ${level}`]
      const begin = pool instanceof pg.Pool ? ['BEGIN', ...isolation] : [...isolation, 'BEGIN']
      for (const sql of begin) await tx.query(sql)
      const result = await work(tx)
      await tx.query('COMMIT')
      return result
    } catch (error) {
      await tx.query('ROLLBACK')
      throw error
    } finally {
      tx.release()
    }
  }
  return {
    pool,
    transaction,
    async connection() {
      const connection = await pool.take()
      onTestFinished(() => connection.release())
      return connection
    },
    pay: (key, options) => transaction((tx) => api.onceIn(tx, key, debit(key), options)),
    ledger: async () =>
      (await rows(pool, 'SELECT entry FROM ledger')).map(({ entry }) => String(entry)).sort(),
    expire: () => pool.query('UPDATE holdfast_result SET expires_at = 1 WHERE expires_at > 1'),
  }
}

/** Declares tests on each database. The file declares the tags `postgresql`, `mysql` and `mariadb`. */
export function describeDatabases(declare: (database: Database) => void): void {
  describe.each(['postgresql', 'mysql', 'mariadb'] as const)('%s', (name) => {
    const isPostgres = name === 'postgresql'
    const api = (isPostgres ? postgresApi : mysqlApi) as unknown as Api
    let server: Server
    let count = 0
    beforeAll(async () => {
      server = await (isPostgres ? postgresServer() : mysqlServer(name))
    })
    afterAll(() => server[Symbol.asyncDispose]())
    declare({
      ...api,
      engine: isPostgres ? 'postgres' : 'mysql',
      url: () => server.url,
      openShop: async () => await createShop(await server.open(`shop${++count}`), api),
      untilBlocked: () => until(() => server.hasWaiter(), { what: 'a blocked statement' }),
    })
  })
}
