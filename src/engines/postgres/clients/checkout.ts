import type { Timer } from '../../../core/contract/clock.ts'
import { responsiveNow } from '../../../core/timing/timeout.ts'
import { systemClock } from '../../../system/clock.ts'
import type { SentStatement } from './late-replies.ts'
import type { Pool, PooledConnection } from './pg-connections.ts'
import { NoReplyError, statementTimeout } from './statement-timeout.ts'

/**
 * A conflict, a timeout on the server or a missing schema says nothing against the connection.
 * After other errors it may lead to a former primary, so it is replaced.
 */
const HARMLESS_STATE = /^(40|55P03|57014|42|3F000)/

/** Returns how much longer a statement keeps its connection, or `undefined` to discard it. */
export type OnTimeout = (statement: SentStatement, now: number) => number | undefined

export function checkOut(pool: Pick<Pool, 'connect'>): Promise<Checkout> {
  return new Promise((resolve, reject) => {
    // The callback form attaches the error handler synchronously. A checked-out connection has
    // none, so an earlier error would crash the process.
    pool.connect((error, connection) => {
      if (connection === undefined) reject(error as Error)
      else resolve(new Checkout(connection))
    })
  })
}

/** A connection that runs one statement. It is discarded if it breaks, or if the statement fails. */
export class Checkout {
  readonly connection: PooledConnection
  #failure: unknown
  #timer: Timer | undefined

  constructor(connection: PooledConnection) {
    this.connection = connection
    connection.on('error', this.discard)
  }

  get isIntact(): boolean {
    return this.#failure === undefined
  }

  /** Makes `release` close the connection. */
  readonly discard = (reason: unknown): void => {
    this.#failure = reason
  }

  /** Like `query_timeout`, but a blocked event loop does not count, and `onTimeout` can extend it. */
  query(
    text: string,
    values: readonly string[] | undefined,
    statement: SentStatement,
    onTimeout: OnTimeout,
  ): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const fail = (reason: unknown): void => {
        const { code = '' } = reason as { readonly code?: string }
        if (!HARMLESS_STATE.test(code)) this.discard(reason)
        reject(reason as Error)
      }
      let waitedMs = statement.timeoutMs
      const check = (): void => {
        const now = responsiveNow(systemClock)
        const extraMs = onTimeout(statement, now)
        if (extraMs === undefined) return fail(new NoReplyError(waitedMs))
        waitedMs += extraMs
        this.#timer = statementTimeout(check, extraMs, now)
      }
      this.#timer = statementTimeout(check, waitedMs, statement.sentAt)
      // As a string: pg copies a config object, which is measurably slower.
      this.connection.query(text, values).then(resolve, fail)
    })
  }

  release(): void {
    this.#timer?.cancel()
    this.connection.release(this.#failure)
    this.connection.off('error', this.discard)
  }
}
