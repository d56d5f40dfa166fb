import type { Clock } from '../../core/contract/clock.ts'
import type { EntryStatus, Held, QueueEntry } from '../../core/contract/engine.ts'

const MIN_SWEEP_SIZE = 1000

/** The leases that this engine holds. Restoring one after data loss requires its fencing token. */
export class HeldLeases {
  readonly #clock: Clock
  readonly #held = new Map<string, Held>()
  #sweepAt = MIN_SWEEP_SIZE

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Records the status and returns it. */
  track<T extends EntryStatus>({ identity }: QueueEntry, status: T): T {
    if (status.state === 'held') {
      this.#held.set(identity, status)
      if (this.#held.size >= this.#sweepAt) this.#sweep()
    } else this.#held.delete(identity)
    return status
  }

  /**
   * Calls `release` with the lease's fencing token. The lease is untracked first, so that a
   * concurrent renewal cannot restore it, and tracked again on failure for the retry.
   */
  async release(entry: QueueEntry, release: (fence: number) => Promise<boolean>): Promise<boolean> {
    const { identity } = entry
    const held = this.#held.get(identity)
    const fence = this.validFence(entry)
    this.#held.delete(identity)
    try {
      return await release(fence)
    } catch (error) {
      if (held !== undefined) this.#held.set(identity, held)
      throw error
    }
  }

  /** The lease's fencing token, or 0 if it is unknown or has expired. */
  validFence({ identity }: QueueEntry): number {
    const held = this.#held.get(identity)
    return held !== undefined && held.deadline > this.#clock.now() ? held.fence : 0
  }

  /** Leases that expire without a release would otherwise accumulate. */
  #sweep(): void {
    const now = this.#clock.now()
    for (const [identity, { deadline }] of this.#held) {
      if (deadline <= now) this.#held.delete(identity)
    }
    this.#sweepAt = Math.max(MIN_SWEEP_SIZE, 2 * this.#held.size)
  }
}
