import type { EventEmitter } from 'node:events'
import type { Timer } from '../../../core/contract/clock.ts'
import { responsiveNow } from '../../../core/timing/timeout.ts'
import { systemClock } from '../../../system/clock.ts'
import { isPgPool } from './detection.ts'
import { columnValue, inlineParameters, lastRows, type PostgresRow, type Query } from './query.ts'
import { statementTimeout } from './statement-timeout.ts'

interface PoolConnection {
  query(text: string): Promise<unknown>
  release(error?: unknown): void
  on(event: 'error', listener: (error: unknown) => void): unknown
  off(event: 'error', listener: (error: unknown) => void): unknown
}

interface PgPool {
  readonly options: { readonly max?: number }
  readonly totalCount: number
  readonly idleCount: number
  connect(callback: (error: unknown, connection?: PoolConnection) => void): void
}

/** A statement whose connection stays checked out until `release`. */
interface Checkout {
  readonly result: Promise<unknown>
  release(): void
}

/**
 * Like `pool.query` with `query_timeout`, except after a blocked event loop: `pg` would then drop
 * the connection without reading the reply. A statement that waited for a connection for longer
 * than `maxWaitMs` is not sent.
 */
export function createPoolQuery(pool: unknown, defaultMs: number, maxWaitMs?: number): Query {
  return async (text, values, timeoutMs = defaultMs) => {
    const sendBy = maxWaitMs && responsiveNow(systemClock) + maxWaitMs
    const checkout = await checkOutAndQuery(
      pool as PgPool,
      inlineParameters(text, values),
      timeoutMs,
      sendBy,
    )
    try {
      return lastRows(await checkout.result)
    } finally {
      checkout.release()
    }
  }
}

/**
 * Tries a statement that returns NULL inside a transaction on one pooled connection after another.
 * Resolves to no rows if every available connection is in a transaction.
 */
export async function queryOtherConnections(
  pool: object,
  text: string,
  timeoutMs: number,
): Promise<readonly PostgresRow[]> {
  const pgPool = pool as PgPool
  if (typeof pgPool.connect !== 'function') return []
  const hasMore = (): boolean =>
    pgPool.idleCount > 0 || pgPool.totalCount < (pgPool.options.max ?? 0)
  const checkouts: Checkout[] = []
  try {
    do {
      const checkout = await checkOutAndQuery(pgPool, text, timeoutMs)
      checkouts.push(checkout)
      const rows = lastRows(await checkout.result)
      if (columnValue(rows[0], 'answer') !== null) return rows
    } while (hasMore())
    return []
  } finally {
    // The pool is LIFO. Restore its order, so that the application gets its connection back.
    for (const checkout of checkouts.reverse()) checkout.release()
  }
}

function checkOutAndQuery(
  pool: PgPool,
  text: string,
  timeoutMs: number,
  sendBy?: number,
): Promise<Checkout> {
  return new Promise((resolve, reject) => {
    // The callback form attaches the error handler synchronously. A checked-out connection has
    // none, so an earlier error would crash the process.
    pool.connect((error, connection) => {
      if (connection === undefined) return reject(error as Error)
      const now = responsiveNow(systemClock)
      if (sendBy !== undefined && now > sendBy) {
        connection.release()
        return reject(new Error('timed out waiting for a connection'))
      }
      let failure: unknown
      let timer: Timer
      const onError = (reason: unknown): void => {
        failure = reason
      }
      connection.on('error', onError)
      const result = new Promise((resolveResult, rejectResult) => {
        const fail = (reason: unknown): void => {
          onError(reason)
          rejectResult(reason as Error)
        }
        timer = statementTimeout(() => fail(new Error('Query read timeout')), timeoutMs, now)
        // As a string: pg copies a config object, which is measurably slower.
        connection.query(text).then((reply) => {
          timer.cancel()
          resolveResult(reply)
        }, fail)
      })
      resolve({
        result,
        release() {
          timer.cancel()
          connection.release(failure)
          connection.off('error', onError)
        },
      })
    })
  })
}

/**
 * A `pg` pool emits "error" if an idle connection breaks, which crashes a process without a
 * handler. Renewals keep such a connection open permanently.
 */
export function ignoreIdleErrors(client: object): void {
  const { on, listenerCount } = client as Partial<EventEmitter>
  if (!isPgPool(client) || on === undefined || listenerCount?.call(client, 'error') !== 0) return
  on.call(client, 'error', () => undefined)
}
