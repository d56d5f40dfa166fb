/** The application's own pool, with one interface for PostgreSQL and MySQL. */
import type { Engine, Lease } from 'holdfast'
import type { Client } from './client.ts'

type Row = Record<string, unknown>

export interface Session {
  /** Parameters are written as `$1`, `$2` and so on. */
  query(text: string, ...values: unknown[]): Promise<Row[]>
  guard(lease: Lease): Promise<unknown>
  onceIn(key: string, work: () => Promise<string>): Promise<string>
  /** Returns the connection to the pool, or closes it if its state is unknown. */
  release(isClean: boolean): void
}

export interface Database {
  readonly dialect: 'postgres' | 'mysql'
  connect(): Promise<Session>
  /** An engine that shares this pool. */
  engine(): Engine
  end(): void
}

const CONNECT_TIMEOUT_MS = 5000
const QUERY_TIMEOUT_MS = 15_000

export function openDatabase(client: Client, size = 10): Promise<Database> {
  const url = client.settings.applicationUrl
  return (url.startsWith('mysql:') ? openMysql : openPostgres)(client, url, size)
}

/** Runs one statement on any connection, like a pool's own `query`. */
export async function queryOnce(
  database: Database,
  text: string,
  ...values: unknown[]
): Promise<Row[]> {
  const session = await database.connect()
  let isClean = false
  try {
    const rows = await session.query(text, ...values)
    isClean = true
    return rows
  } finally {
    session.release(isClean)
  }
}

async function openPostgres(client: Client, url: string, max: number): Promise<Database> {
  const { default: pg } = await import('pg')
  const timeouts = { connectionTimeoutMillis: CONNECT_TIMEOUT_MS, query_timeout: QUERY_TIMEOUT_MS }
  const pool = new pg.Pool({ connectionString: url, max, ...timeouts })
  pool.on('error', () => {}).on('connect', (connection) => connection.on('error', () => {}))
  return {
    dialect: 'postgres',
    async connect() {
      const connection = await pool.connect()
      return {
        async query(text, ...values) {
          const { command, rows } = await connection.query(text, values)
          if (text === 'COMMIT' && command !== text) throw new Error('the transaction was aborted')
          return rows
        },
        guard: (lease) => client.load('holdfast/postgres').guard(lease, connection),
        onceIn: (key, work) => client.load('holdfast/postgres').onceIn(connection, key, work),
        release: (isClean) => connection.release(!isClean),
      }
    },
    engine: () => client.load('holdfast/postgres').postgres(pool),
    end: () => void pool.end(),
  }
}

async function openMysql(client: Client, uri: string, connectionLimit: number): Promise<Database> {
  const { createPool } = await import('mysql2/promise')
  const pool = createPool({ uri, connectionLimit, connectTimeout: CONNECT_TIMEOUT_MS })
  return {
    dialect: 'mysql',
    async connect() {
      const connection = await pool.getConnection()
      return {
        async query(text, ...values) {
          const sql = text.replaceAll(/\$(\d)/g, (_, n) => connection.escape(values[n - 1]))
          return (await connection.query({ sql, timeout: QUERY_TIMEOUT_MS }))[0] as Row[]
        },
        guard: (lease) => timed(client.load('holdfast/mysql').guard(lease, connection)),
        onceIn: (key, work) => timed(client.load('holdfast/mysql').onceIn(connection, key, work)),
        release: (isClean) => (isClean ? connection.release() : connection.destroy()),
      }
    },
    engine: () => client.load('holdfast/mysql').mysql(pool),
    end: () => void pool.end().catch(() => {}),
  }
}

/** mysql2 has no default timeout for the statements of a connection. */
async function timed<T>(call: Promise<T>): Promise<T> {
  let timer: NodeJS.Timeout | undefined
  const timeout = new Promise<never>((_, reject) => {
    timer = setTimeout(() => reject(new Error('the call timed out')), QUERY_TIMEOUT_MS)
  })
  return await Promise.race([call, timeout]).finally(() => clearTimeout(timer))
}
