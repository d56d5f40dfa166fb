import type { Clock } from '../../core/contract/clock.ts'

/**
 * Estimates a server's clock from the timestamps in its replies. An engine uses it to give requests
 * a deadline in server time, and to implement `Engine.fenceMicros`.
 *
 * The server read its clock at some point between request and reply, which gives an upper and a
 * lower bound. Both hold only while the two clocks run at the same rate. All local times are
 * readings of `Clock.now()`.
 *
 * @example
 * ```ts
 * const serverClock = new ServerClock(clock)
 * const sentAt = clock.now()
 * serverClock.record(sentAt, await fetchServerMicros())
 * const notAfterMs = serverClock.serverMs(1000, clock.now())
 * ```
 */
export class ServerClock {
  readonly #clock: Clock
  #sentAt = Number.NEGATIVE_INFINITY
  #receivedAt = 0
  #serverUs: number | undefined

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Replaces the sample. Call it when the reply arrives, with its timestamp in microseconds. */
  record(sentAt: number, serverUs: number): void {
    // The calls of a batch share one reply, and its first reading is the most accurate.
    if (sentAt === this.#sentAt && serverUs === this.#serverUs) return
    this.#sentAt = sentAt
    this.#receivedAt = this.#clock.now()
    this.#serverUs = serverUs
  }

  /**
   * Like `record`, but keeps a sample younger than `maxAgeMs` that has a tighter upper bound. Use
   * it if requests can queue, as in a connection pool, which makes the server seem further ahead.
   */
  refine(sentAt: number, serverUs: number, maxAgeMs: number): void {
    const isStale = sentAt - this.#sentAt >= maxAgeMs
    if (isStale || serverUs <= this.latestUsAt(sentAt)) this.record(sentAt, serverUs)
  }

  /** When the request of the current sample was sent, or `-Infinity` without a sample. */
  get sampledAt(): number {
    return this.#sentAt
  }

  /** Whether a sample has been recorded. */
  get known(): boolean {
    return this.#serverUs !== undefined
  }

  /**
   * Lower bound of the server's time `inMs` after the local time `now`, rounded up to milliseconds.
   * Without a sample it is `Number.MAX_SAFE_INTEGER`, a deadline that never passes.
   */
  serverMs(inMs: number, now: number): number {
    if (this.#serverUs === undefined) return Number.MAX_SAFE_INTEGER
    return Math.ceil(this.#serverUs / 1000 + (now - this.#receivedAt) + inMs)
  }

  /**
   * Upper bound of the server's time at the local time `at`, in microseconds. Without a sample it
   * is `Number.MAX_SAFE_INTEGER`.
   */
  latestUsAt(at: number): number {
    if (this.#serverUs === undefined) return Number.MAX_SAFE_INTEGER
    return Math.ceil(this.#serverUs + (at - this.#sentAt) * 1000)
  }

  /** Upper bound of the server's current time in microseconds, or `undefined` without a sample. */
  get latestUs(): number | undefined {
    return this.known ? this.latestUsAt(this.#clock.now()) : undefined
  }
}

/** One `ServerClock` per server name. */
export class ServerClocks {
  readonly #clock: Clock
  readonly #byServer = new Map<string, ServerClock>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  of(server: string): ServerClock {
    let serverClock = this.#byServer.get(server)
    if (!serverClock) {
      serverClock = new ServerClock(this.#clock)
      this.#byServer.set(server, serverClock)
    }
    return serverClock
  }

  /** Call after a disconnect: the same name may next refer to a different machine. */
  forget(server: string): void {
    this.#byServer.delete(server)
  }

  /** The greatest `latestUs` of all servers, or `undefined` without any sample. */
  get latestUs(): number | undefined {
    const times = [...this.#byServer.values()].map(({ latestUs }) => latestUs ?? 0)
    return Math.max(0, ...times) || undefined
  }
}
