import type { Clock, Timer } from '../../../../core/contract/clock.ts'
import { RedisFailure, type Reply } from '../base/port.ts'
import type { Subscriptions } from './subscriptions.ts'

/** How often the connections are brought together at once before it is taken for a server's way. */
const MOST_AT_ONCE = 3
/** How soon after that it is tried again, as an address may move late. */
const AGAIN_MS = 250
/** By how much each pause is longer: however late that is, half as long again is the most lost. */
const GROWTH = 1.5
/** An address that leads to a server at random is not reconnected to all the time. */
const LONGEST_PAUSE_MS = 8000

/** A message that only counts the listeners: they ignore it. */
export const NOTHING = ''

export interface Parties {
  readonly clock: Clock
  readonly subscriptions: Subscriptions
  /** Publishes nothing where commands go, and says how many heard; `undefined` without an answer. */
  count(channel: string): Promise<Reply | undefined>
  /** Leaves the connection that leads to a server of before. */
  part(failure: RedisFailure): void
}

/**
 * Sees that messages come from where commands go. A grant is published by the server that the
 * commands go to, and it counts only the clients that listen there: a waiter that listens at a
 * server of before is passed over each time it is at the front.
 */
export class Meeting {
  readonly #parties: Parties
  #reunions = 0
  /** The server was seen to count those who listen. */
  #counts = false
  #again: Timer | undefined
  #pauseMs = AGAIN_MS
  #closed = false

  constructor(parties: Parties) {
    this.#parties = parties
  }

  /**
   * To be called whenever one of the connections is a new one, and when a waiter is asked to look:
   * a server of before passes on what the new one says to those whom it does not count.
   */
  async check(): Promise<void> {
    const { subscriptions } = this.#parties
    const { channel, connection } = subscriptions.confirmed ?? {}
    if (channel === undefined) return
    const heard = await this.#parties.count(channel)
    const now = subscriptions.confirmed
    if (heard === undefined || now === undefined || connection !== now.connection) return
    // The channel was left while its listeners were counted.
    if (channel !== now.channel) return await this.check()
    if (heard === 0) return this.#reunite()
    this.#counts = true
    this.#reunions = 0
    this.#pauseMs = AGAIN_MS
  }

  close(): void {
    this.#closed = true
    this.#again?.cancel()
  }

  #reunite(): void {
    // Some proxies count nobody. One that did before is believed.
    if (this.#reunions === (this.#counts ? MOST_AT_ONCE : 1)) {
      if (this.#counts) this.#tryAgainLater()
      return
    }
    this.#reunions += 1
    const problem = 'commands and messages came from two servers'
    this.#parties.part(new RedisFailure('connection', true, problem))
  }

  #tryAgainLater(): void {
    if (this.#closed || this.#again) return
    this.#again = this.#parties.clock.setTimer(() => {
      this.#again = undefined
      // Both connections may have to be made anew.
      this.#reunions = 0
      void this.check()
    }, this.#pauseMs)
    this.#pauseMs = Math.min(LONGEST_PAUSE_MS, this.#pauseMs * GROWTH)
  }
}
