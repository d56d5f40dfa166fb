import type { Clock } from '../../core/contract/clock.ts'
import { MAX_STANDBY_MS } from '../timing/intervals.ts'

/** Only an outage of two thirds of the TTL lets a lease expire. This share has a margin. */
const RECENT_SHARE = 0.6

/**
 * When a server returns, a run that is stored as running may be alive and about to acquire its
 * stand-in. It looks like a killed run, so other processes give it a head start.
 */
export class StandInWait {
  /** Whether a read of the job has ever failed. */
  hasSeenOutage = false
  readonly #clock: Clock
  readonly #ttlMs: number
  /** The run that this process last saw unfinished. */
  #identity: string | undefined
  #seenAt = Number.NEGATIVE_INFINITY
  /** From then on, that run counts as dead. A long rest does not postpone it. */
  #deadAt: number | undefined

  constructor(clock: Clock, ttlMs: number) {
    this.#clock = clock
    this.#ttlMs = ttlMs
  }

  /** The run held the mutex when a request that was sent at `sentAt` arrived. */
  onLease(identity: string, sentAt: number): void {
    this.#identity = identity
    this.#seenAt = sentAt
    this.#deadAt = undefined
  }

  onFailedRead(): void {
    this.hasSeenOutage = true
    this.#deadAt = undefined
  }

  /** Whether to leave the mutex to this unfinished run for now. The first call starts the wait. */
  isPending(identity: string): boolean {
    if (identity !== this.#identity) this.onLease(identity, Number.NEGATIVE_INFINITY)
    const now = this.#clock.now()
    const hasWatchedExpiry = now - this.#seenAt < this.#ttlMs * RECENT_SHARE
    this.#deadAt ??= hasWatchedExpiry ? now : now + Math.min(this.#ttlMs / 2, MAX_STANDBY_MS)
    return now < this.#deadAt
  }
}
