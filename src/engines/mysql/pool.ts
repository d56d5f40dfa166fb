import { systemClock } from '../kit/index.ts'
import type { Connection, Driver, Settings } from './driver.ts'
import { NotSentError, spoilsConnection } from './errors.ts'

/** A row's values are numbers, buffers, strings or null. */
export type Row = Readonly<Record<string, unknown>>

/** The number of statements that this process has sent, for `holdfast bench`. */
export const traffic: { commands: number } = { commands: 0 }

/** How long an idle connection may take to close in an orderly way. */
const QUIT_TIMEOUT_MS = 250

interface PoolOptions {
  readonly driver: Driver
  readonly settings: () => Settings
  readonly size: number
  /** The first statements on each connection. */
  readonly setUp: readonly string[]
}

interface Request {
  readonly sql: string
  readonly resolve: (rows: Row[]) => void
  readonly reject: (error: unknown) => void
}

/** Opens connections on demand. Unlike the driver's pool, it can cancel requests and attempts. */
export class Pool {
  readonly #options: PoolOptions
  readonly #connections = new Map<Connection, 'connecting' | 'idle' | Request>()
  readonly #waiting = new Set<Request>()
  #isClosed = false

  constructor(options: PoolOptions) {
    this.#options = options
  }

  /** Resolves to the rows of a statement, or of the first result of a procedure. */
  query(sql: string, signal: AbortSignal): Promise<Row[]> {
    let onAbort = (): void => {}
    return new Promise<Row[]>((resolve, reject) => {
      signal.throwIfAborted()
      if (this.#isClosed) throw new NotSentError(new Error('the engine is closed'))
      const request = { sql, resolve, reject }
      onAbort = () => {
        if (this.#waiting.delete(request)) reject(signal.reason as Error)
        for (const connection of this.#with(request)) this.#fail(connection, signal.reason)
      }
      signal.addEventListener('abort', onAbort)
      this.#waiting.add(request)
      if (this.#with('idle').length > 0) this.#dispatch()
      else this.#startAttempt()
    }).finally(() => signal.removeEventListener('abort', onAbort))
  }

  /** Drops the idle connections, because their server may be gone or demoted. */
  reconnect(): void {
    for (const connection of this.#with('idle')) this.#destroy(connection)
  }

  async close(): Promise<void> {
    this.#isClosed = true
    const error = new Error('the engine is closed')
    for (const request of this.#waiting) request.reject(new NotSentError(error))
    this.#waiting.clear()
    const idle = this.#with('idle')
    for (const connection of idle) this.#connections.delete(connection)
    for (const connection of this.#connections.keys()) this.#fail(connection, error)
    // The server logs a warning for each connection that ends without a QUIT.
    await new Promise<unknown>((resolve) => {
      const timer = systemClock.setTimer(() => resolve(undefined), QUIT_TIMEOUT_MS)
      const quits = idle.map((connection) => new Promise<void>((done) => connection.end(done)))
      void Promise.all(quits).then(() => resolve(timer.cancel()))
    })
    for (const connection of idle) this.#destroy(connection)
  }

  #with(state: 'connecting' | 'idle' | Request): Connection[] {
    return [...this.#connections].filter(([, its]) => its === state).map(([one]) => one)
  }

  /**
   * Attempts that hang during a failover must not delay requests until leases expire, so each
   * request starts its own. In a full pool it replaces the newest abandoned attempt.
   * The older ones continue, in case the server is only slow.
   */
  #startAttempt(): void {
    const attempts = this.#with('connecting')
    if (attempts.length > this.#waiting.size && this.#connections.size >= this.#options.size) {
      this.#destroy(attempts.at(-1) as Connection)
    }
    if (this.#connections.size < this.#options.size) this.#open()
  }

  #dispatch(): void {
    for (const request of this.#waiting) {
      const [connection] = this.#with('idle')
      if (connection === undefined) break
      this.#waiting.delete(request)
      this.#send(connection, request)
    }
    while (this.#connections.size < this.#options.size && this.#needsAttempt()) this.#open()
  }

  #needsAttempt(): boolean {
    return this.#waiting.size > this.#with('connecting').length
  }

  #open(): void {
    const { driver, settings, setUp } = this.#options
    let connection: Connection
    try {
      connection = driver.createConnection(settings())
    } catch (error) {
      return this.#rejectOldest(error)
    }
    this.#connections.set(connection, 'connecting')
    connection.on('error', (error) => this.#fail(connection, error))
    for (const sql of setUp) {
      connection.query(sql, (error) => {
        if (error) this.#fail(connection, error)
        else if (sql === setUp.at(-1)) this.#free(connection)
      })
    }
  }

  #send(connection: Connection, request: Request): void {
    this.#connections.set(connection, request)
    traffic.commands += 1
    connection.query(request.sql, (error, result) => {
      if (error && spoilsConnection(error)) return this.#fail(connection, error)
      if (error) request.reject(error)
      else if (!Array.isArray(result)) request.resolve([])
      else request.resolve(Array.isArray(result[0]) ? result[0] : result)
      this.#free(connection)
    })
  }

  #free(connection: Connection): void {
    if (!this.#connections.has(connection)) return
    this.#connections.set(connection, 'idle')
    this.#dispatch()
  }

  #fail(connection: Connection, error: unknown): void {
    const state = this.#connections.get(connection)
    if (state === undefined) return
    this.#destroy(connection)
    if (typeof state === 'object') {
      state.reject(error)
      this.reconnect()
    } else if (state === 'connecting' && this.#waiting.size > 0) {
      this.#rejectOldest(error)
    }
    this.#dispatch()
  }

  #rejectOldest(error: unknown): void {
    const [request] = [...this.#waiting] as [Request]
    this.#waiting.delete(request)
    request.reject(new NotSentError(error))
  }

  #destroy(connection: Connection): void {
    this.#connections.delete(connection)
    // The driver only half-closes the socket, which stays open if the server does not respond.
    connection.destroy()
    connection.stream.destroy()
  }
}
