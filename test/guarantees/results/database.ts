import { createPool } from 'mysql2/promise'
import pg from 'pg'
import { startMysql } from '../../support/servers/mysql.ts'
import { startPostgres } from '../../support/servers/postgres.ts'

type Row = Record<string, unknown>

interface Connection {
  query(sql: string): Promise<unknown>
  release(): void
}

/** A server that stores both the locks and the application's tables. */
export interface Database extends AsyncDisposable {
  readonly url: string
  /** Selects the running statements of all connections, as the column `statement`. */
  readonly activity: string
  query(sql: string): Promise<Row[]>
  checkOut(): Promise<Connection>
}

/** Each row lock of the test needs a connection. */
const POOL_SIZE = 50

export async function openPostgres(): Promise<Database> {
  const server = await startPostgres({ settings: ['max_connections=400'] })
  // The server can stop before the idle connections have closed.
  const pool = new pg.Pool({ connectionString: server.url, max: POOL_SIZE }).on('error', () => {})
  pool.on('connect', (client) => client.on('error', () => {}))
  return {
    url: server.url,
    activity: "SELECT query AS statement FROM pg_stat_activity WHERE wait_event_type = 'Lock'",
    query: async (sql) => (await pool.query(sql)).rows,
    checkOut: () => pool.connect(),
    async [Symbol.asyncDispose]() {
      // This would wait forever for a row lock that a failed test has left.
      void pool.end()
      await server[Symbol.asyncDispose]()
    },
  }
}

export async function openMysql(flavor: 'mysql' | 'mariadb'): Promise<Database> {
  const args = ['--max-connections=400', '--innodb-lock-wait-timeout=600']
  const server = await startMysql({ flavor, args })
  const pool = createPool({ uri: server.url, connectionLimit: POOL_SIZE })
  return {
    url: server.url,
    activity: 'SELECT info AS statement FROM information_schema.processlist',
    query: async (sql) => (await pool.query(sql))[0] as Row[],
    checkOut: () => pool.getConnection(),
    async [Symbol.asyncDispose]() {
      await pool.end()
      await server[Symbol.asyncDispose]()
    },
  }
}
