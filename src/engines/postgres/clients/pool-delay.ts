/** The estimate is at most this many command timeouts, so that an outage is still reported. */
const MAX_TIMEOUTS = 10

/** How long a late reply is taken as evidence that the pool is busy. */
const VALID_MS = 15_000

/**
 * Estimates how long statements wait in a pooler. A reply that arrives after its timeout shows that
 * the server is up. With the same timeout, every retry would join the back of the queue and fail.
 */
export class PoolDelay {
  #delayMs = 0
  #validUntil = Number.NEGATIVE_INFINITY

  /** The time to add to a statement's timeout. */
  estimateMs(now: number): number {
    return now < this.#validUntil ? this.#delayMs : 0
  }

  reset(): void {
    this.#delayMs = 0
  }

  /**
   * Records a reply. `timeoutMs` is the statement's timeout without the estimate, which for a
   * renewal can be shorter than the command timeout.
   */
  record(
    sentAt: number,
    now: number,
    timeoutMs: number,
    commandTimeoutMs: number = timeoutMs,
  ): void {
    const maxMs = commandTimeoutMs * MAX_TIMEOUTS
    const tookMs = Math.ceil(now - sentAt)
    // Decay rather than reset: one quick reply does not mean that the queue is gone. Nor does a
    // reply that was only just in time.
    this.#delayMs = Math.min(maxMs, Math.max(Math.floor(this.estimateMs(now) / 2), tookMs))
    if (tookMs > timeoutMs) this.#validUntil = now + VALID_MS
  }
}
