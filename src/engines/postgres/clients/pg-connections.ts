import { UnsupportedError } from '../../../core/contract/errors.ts'
import { MAX_MS } from '../../../core/options/options.ts'
import { startTimeout } from '../../../core/timing/timeout.ts'
import { systemClock } from '../../../system/clock.ts'
import { loadPackage } from '../../../system/packages.ts'
import { clearTimeout, setTimeout } from '../../../system/timers.ts'
import { createPoolQuery } from './pg-pool.ts'
import type { PostgresRow, Query } from './query.ts'
import type { PostgresClient } from './types.ts'

/** The parts of `pg.Client` that Holdfast uses on its own connections. */
export interface PgConnection {
  readonly processID: number | null | undefined
  connect(): Promise<unknown>
  query(text: string): Promise<{ readonly rows: readonly PostgresRow[] }>
  end(): Promise<void>
  on(event: 'notification', listener: (message: { readonly payload?: string }) => void): unknown
  on(event: 'connect' | 'error' | 'end', listener: (error?: Error) => void): unknown
  readonly connection?: { readonly stream?: { destroy(error?: Error): unknown } }
}

/** Creates a connection that has not connected yet. */
export type Connector = () => PgConnection

interface Pg {
  readonly Client: new (options: object) => PgConnection
  readonly Pool: new (
    options: object,
  ) => PostgresClient & {
    on(event: 'error', listener: () => void): unknown
    end(): Promise<void>
  }
}

interface PoolConfig {
  readonly options: object
  readonly Client: new (options: object) => PgConnection
}

/** A few suffice: calls are short, and the server serializes those on the same lock. */
const POOL_SIZE = 5

const CLOSE_TIMEOUT_MS = 500

/** The listener is mostly idle, so it needs TCP keep-alive to notice a dead peer. */
const LISTENER_OPTIONS = {
  keepAlive: true,
  connectionTimeoutMillis: 5000,
  fallback_application_name: 'holdfast',
}

/** Creates the pool of an engine that was given a URL. */
export function createOwnPool(
  url: string,
  commandTimeoutMs: number,
): { query: Query; closePool: () => Promise<void> } {
  const { Client, Pool } = loadPg()
  const connections = new Set<PgConnection>()
  // The pool's own events omit connections that are still being established.
  class TrackedClient extends Client {
    constructor(settings: object) {
      super(settings)
      connections.add(this)
      const abort = (): unknown => this.connection?.stream?.destroy(new Error('connection timeout'))
      const timer = startTimeout(systemClock, abort, commandTimeoutMs)
      this.on('connect', () => timer.cancel())
      this.on('end', () => {
        timer.cancel()
        connections.delete(this)
      })
    }
  }
  const pool = new Pool({
    Client: TrackedClient,
    connectionString: url,
    max: POOL_SIZE,
    fallback_application_name: 'holdfast',
    // Only bounds the queue during an outage: this timer of pg also counts a blocked event loop.
    connectionTimeoutMillis: Math.min(MAX_MS, commandTimeoutMs + 60_000),
    keepAlive: true,
  })
  // Without a handler, an error on an idle connection would crash the process.
  pool.on('error', () => undefined)
  return {
    query: createPoolQuery(pool, commandTimeoutMs, commandTimeoutMs),
    async closePool() {
      await Promise.all([pool.end(), ...[...connections].map(closeConnection)])
    },
  }
}

export function connectorFromUrl(url: string): Connector {
  const { Client } = loadPg()
  return () => new Client({ connectionString: url, ...LISTENER_OPTIONS })
}

/** Creates connections outside a `pg` pool, with the pool's settings. */
export function connectorFromPool(client: object): Connector | undefined {
  const { Client, options } = client as Partial<PoolConfig>
  if (typeof Client !== 'function' || typeof options !== 'object') return undefined
  return () => new Client(listenerOptions(options))
}

/** The pool makes `password` non-enumerable. */
function listenerOptions(options: { readonly password?: unknown }): object {
  const { password } = options
  return { ...options, ...(password === undefined ? {} : { password }), ...LISTENER_OPTIONS }
}

/** Destroys the socket if the server does not respond, so that the process can exit. */
export async function closeConnection(connection: PgConnection): Promise<void> {
  const stream = connection.connection?.stream
  // While still connecting, `end()` would leave `connect()` pending forever.
  if (connection.processID === null && stream !== undefined) return void stream.destroy()
  const timer = setTimeout(() => connection.connection?.stream?.destroy(), CLOSE_TIMEOUT_MS)
  try {
    await connection.end()
  } catch {
    // Already closed, or never opened.
  } finally {
    clearTimeout(timer)
  }
}

function loadPg(): Pg {
  try {
    return loadPackage('pg') as Pg
  } catch (error) {
    if ((error as { code?: unknown }).code !== 'MODULE_NOT_FOUND') throw error
    throw new UnsupportedError(
      'PostgreSQL is reached by the package pg, which is not installed here: npm install pg. ' +
        'Another client will do with postgres(client) from "holdfast/postgres".',
    )
  }
}
