import type { Timer } from '../../../core/contract/clock.ts'
import { responsiveNow, startTimeout } from '../../../core/timing/timeout.ts'
import { systemClock } from '../../../system/clock.ts'
import { observeStatus } from './login-hooks.ts'
import type { PgConnection } from './pg-connections.ts'

/** The state of each connection of an `OwnPool`, including those that are being established. */
export class ConnectionTracker {
  readonly #open = new Set<PgConnection>()
  /** Also includes those that are connecting or closing. */
  readonly #all = new Set<PgConnection>()
  /** Connection attempts with their start times, oldest first. */
  readonly #attempts = new Map<PgConnection, number>()
  /** The timeouts of new connections, which also cover the application's hooks. */
  readonly #connectTimers = new Map<PgConnection, Timer>()
  /** Whether each connection is idle, in the order in which they were last borrowed or returned. */
  readonly #isIdle = new Map<PgConnection, boolean>()

  get openCount(): number {
    return this.#open.size
  }

  get attemptCount(): number {
    return this.#attempts.size
  }

  /** Aborts the connection unless it is marked as open within `timeoutMs`. */
  track(connection: PgConnection, timeoutMs: number): void {
    const onTimeout = (): void => abort(connection, `no connection within ${timeoutMs} ms`)
    this.#connectTimers.set(connection, startTimeout(systemClock, onTimeout, timeoutMs))
    this.#all.add(connection)
    this.#attempts.set(connection, responsiveNow(systemClock))
    observeStatus(connection)
    connection.on('connect', () => this.#attempts.delete(connection))
    connection.on('error', () => this.#open.delete(connection))
    connection.on('end', () => {
      this.#cancelConnectTimer(connection)
      this.#attempts.delete(connection)
      this.#open.delete(connection)
      this.#isIdle.delete(connection)
      this.#all.delete(connection)
    })
  }

  /** Returns false if the connection has already ended. */
  markOpen(connection: PgConnection): boolean {
    if (!this.#all.has(connection)) return false
    this.#cancelConnectTimer(connection)
    this.#open.add(connection)
    return true
  }

  markUnusable(connection: PgConnection): void {
    this.#open.delete(connection)
  }

  noteUse(connection: PgConnection, isIdle: boolean): void {
    this.#isIdle.delete(connection)
    if (this.#all.has(connection)) this.#isIdle.set(connection, isIdle)
  }

  /** Omits those that run the application's hooks, where nothing would handle a rejection. */
  closable(): PgConnection[] {
    return [...this.#all].filter((one) => !this.#connectTimers.has(one) || this.#attempts.has(one))
  }

  /** A firewall or a failover silences all connections, and each would cost another timeout. */
  dropIdleBefore(silent: object): void {
    for (const [connection, isIdle] of this.#isIdle) {
      if (connection === silent) return
      if (!isIdle) continue
      this.#open.delete(connection)
      abort(connection, 'another connection did not reply')
    }
  }

  /**
   * Attempts that hang during a failover must not fill the pool until leases expire. The older ones
   * continue, in case the server is only slow.
   */
  abortNewestAttempt(timeoutMs: number): void {
    const [connection, startedAt] = [...this.#attempts].at(-1) as [PgConnection, number]
    if (responsiveNow(systemClock) - startedAt < timeoutMs) return
    abort(connection, 'connection timeout')
  }

  #cancelConnectTimer(connection: PgConnection): void {
    this.#connectTimers.get(connection)?.cancel()
    this.#connectTimers.delete(connection)
  }
}

function abort({ connection }: PgConnection, reason: string): void {
  connection?.stream?.destroy(new Error(reason))
}
