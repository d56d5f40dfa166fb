import type { Clock } from '../../core/contract/clock.ts'

/**
 * What is known of the server's clock: a server moment, and the local moments between which it lay.
 * The server never sees a local time; this only reads the times that it tells.
 */
export class ServerClock {
  readonly #clock: Clock
  #sentAt = 0
  #receivedAt = 0
  #serverUs: number | undefined

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** A request sent at `sentAt` was answered with the server's time. */
  record(sentAt: number, serverUs: number): void {
    this.#sentAt = sentAt
    this.#receivedAt = this.#clock.now()
    this.#serverUs = serverUs
  }

  /** When the last request left that was answered; never, as it seems, while there was none. */
  get sampledAt(): number {
    return this.known ? this.#sentAt : Number.NEGATIVE_INFINITY
  }

  get known(): boolean {
    return this.#serverUs !== undefined
  }

  /** The server's time `inMs` from `now`, in milliseconds, rather early than late. */
  serverMs(inMs: number, now: number): number {
    if (this.#serverUs === undefined) return Number.MAX_SAFE_INTEGER
    return Math.ceil(this.#serverUs / 1000 + (now - this.#receivedAt) + inMs)
  }

  /** About the server's time now, in microseconds, rather late than early. */
  get latestUs(): number | undefined {
    if (this.#serverUs === undefined) return undefined
    return Math.ceil(this.#serverUs + (this.#clock.now() - this.#sentAt) * 1000)
  }
}

/** The clocks of all servers, by what the port calls them. */
export class ServerClocks {
  readonly #clock: Clock
  readonly #times = new Map<string, ServerClock>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  of(server: string): ServerClock {
    let time = this.#times.get(server)
    if (!time) {
      time = new ServerClock(this.#clock)
      this.#times.set(server, time)
    }
    return time
  }

  /** A connection to it broke: the next server there may have another clock. */
  forget(server: string): void {
    this.#times.delete(server)
  }

  /** The latest of what they say it is now, in microseconds; `undefined` while none said it. */
  get latestUs(): number | undefined {
    const times = [...this.#times.values()].map(({ latestUs }) => latestUs ?? 0)
    return Math.max(0, ...times) || undefined
  }
}
