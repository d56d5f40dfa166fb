import type { Clock, Timer } from '../contract/clock.ts'
import type { QueueEntry } from '../contract/engine.ts'

/** How soon every waiting call notices that an operator has ended a pause early. */
export const MAX_RETRY_MS = 500

/** How much of a lock a call asks for. */
export type Demand = Pick<QueueEntry, 'permits' | 'shape'>

/** The calls of one Holdfast that wait out a recovery pause, and the probe that serves them all. */
export class PauseWaiters {
  readonly #clock: Clock
  /** The permits that the calls ask for, by lock. */
  readonly #permits = new Map<string, number>()
  /** Wakes each sleeping call, in the order of their last refusals. */
  readonly #sleepers = new Set<() => void>()
  #timer: Timer | undefined

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /**
   * Returns the function that leaves, or `undefined` if earlier calls would exclude this one after
   * the pause anyway. So the calls of a busy process do not pile up on one lock.
   */
  join(lock: string, { permits, shape }: Demand): (() => void) | undefined {
    const total = (this.#permits.get(lock) ?? 0) + permits
    if (total > shape.capacity) return undefined
    this.#permits.set(lock, total)
    return () => {
      const rest = (this.#permits.get(lock) as number) - permits
      if (rest > 0) this.#permits.set(lock, rest)
      else this.#permits.delete(lock)
      if (this.#permits.size === 0) this.#timer?.cancel()
    }
  }

  /**
   * Calls `wake` when a call that was just refused should retry, and returns the clean-up. One call
   * retries first, and the others follow unless there is another refusal. They do not wait for its
   * outcome, which includes its work.
   */
  onRetry(wake: () => void): () => void {
    const sleepers = this.#sleepers
    sleepers.add(wake)
    this.#afterHalfInterval(() => {
      const [probe] = sleepers
      probe?.()
      this.#afterHalfInterval(() => {
        for (const follower of sleepers) follower()
      })
    })
    return () => void sleepers.delete(wake)
  }

  #afterHalfInterval(action: () => void): void {
    this.#timer?.cancel()
    this.#timer = this.#clock.setTimer(action, MAX_RETRY_MS / 2)
  }
}
