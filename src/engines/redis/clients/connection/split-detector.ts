import type { Clock, Timer } from '../../../../core/contract/clock.ts'
import { RedisFailure, type Reply } from '../base/transport.ts'
import type { Subscriptions } from './subscriptions.ts'

const MAX_IMMEDIATE_RECONNECTS = 3
/** Further reconnects back off, because the address may switch some time after the failover. */
const INITIAL_DELAY_MS = 250
/** Less than doubling, so that backoff prolongs a split by at most about half. */
const DELAY_FACTOR = 1.5
/** The steady retry interval for an address that picks a random server for each connection. */
const MAX_DELAY_MS = 8000

/** Published only to count the subscribers, which ignore it. */
export const PROBE_MESSAGE = ''

export interface SplitDetectorOptions {
  readonly clock: Clock
  readonly subscriptions: Subscriptions
  /** Publishes a probe on the command connection. Resolves to `undefined` if that fails. */
  countSubscribers(channel: string): Promise<Reply | undefined>
  /** Replaces the connection that is presumed to be stale. */
  reconnect(failure: RedisFailure): void
}

/**
 * Detects and repairs a split, in which commands and subscriptions reach different servers. The
 * primary counts only its own subscribers, so it would skip a waiter that is subscribed elsewhere
 * every time that waiter reaches the front of the queue.
 */
export class SplitDetector {
  readonly #options: SplitDetectorOptions
  #reconnects = 0
  #serverCountsSubscribers = false
  #retryTimer: Timer | undefined
  #delayMs = INITIAL_DELAY_MS
  #closed = false

  constructor(options: SplitDetectorOptions) {
    this.#options = options
  }

  /**
   * Call this after either connection is replaced, and on every poll hint. The new primary sends
   * hints to the waiters that it skips, and replication carries them to the old primary.
   */
  async check(): Promise<void> {
    const { subscriptions } = this.#options
    const { channel, connection } = subscriptions.confirmed ?? {}
    if (channel === undefined) return
    const subscribers = await this.#options.countSubscribers(channel)
    const current = subscriptions.confirmed
    if (subscribers === undefined || current === undefined || connection !== current.connection)
      return
    // The channel was unsubscribed during the probe, so the count is meaningless.
    if (channel !== current.channel) return await this.check()
    if (subscribers === 0) return this.#reconnect()
    this.#serverCountsSubscribers = true
    this.#reconnects = 0
    this.#delayMs = INITIAL_DELAY_MS
  }

  close(): void {
    this.#closed = true
    this.#retryTimer?.cancel()
  }

  /**
   * Some proxies always return 0. So until a nonzero count has been seen, retries are limited and
   * replace only the subscription, which interrupts no command.
   */
  #reconnect(): void {
    const isCertain = this.#serverCountsSubscribers
    if (this.#reconnects === (isCertain ? MAX_IMMEDIATE_RECONNECTS : 1)) {
      if (isCertain || this.#delayMs < MAX_DELAY_MS) this.#scheduleRetry()
      return
    }
    this.#reconnects += 1
    const problem = 'the command and subscriber connections reached different servers'
    const failure = new RedisFailure('connection', true, problem)
    const isFirstRound = this.#delayMs === INITIAL_DELAY_MS
    if (isCertain || isFirstRound) this.#options.reconnect(failure)
    else this.#options.subscriptions.reconnect(failure)
  }

  #scheduleRetry(): void {
    if (this.#closed || this.#retryTimer) return
    this.#retryTimer = this.#options.clock.setTimer(() => {
      this.#retryTimer = undefined
      // Allow a full round of reconnects, because both connections may be stale.
      this.#reconnects = 0
      void this.check()
    }, this.#delayMs)
    this.#delayMs = Math.min(MAX_DELAY_MS, this.#delayMs * DELAY_FACTOR)
  }
}
