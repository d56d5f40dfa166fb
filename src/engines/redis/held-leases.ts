import type { Clock } from '../../core/contract/clock.ts'
import type { EntryStatus, Held, QueueEntry } from '../../core/contract/engine.ts'

/** Fewer than this are not worth a look whether they are over. */
const FEW = 1000

/**
 * The leases that this process was told it has. A server that lost one can give it back only to a
 * holder that names its fence.
 */
export class HeldLeases {
  readonly #clock: Clock
  readonly #held = new Map<string, Held>()
  #sweepAt = FEW

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Notes where a place stands, and returns that. */
  note<T extends EntryStatus>({ identity }: QueueEntry, standing: T): T {
    if (standing.state === 'held') {
      this.#held.set(identity, standing)
      if (this.#held.size >= this.#sweepAt) this.#sweep()
    } else this.#held.delete(identity)
    return standing
  }

  /**
   * Gives a lease back by `release`, which is told its fence. Meanwhile no renewal may ask for it;
   * after a failure it is noted again, since the release is repeated.
   */
  async giveBack(
    place: QueueEntry,
    release: (fence: number) => Promise<boolean>,
  ): Promise<boolean> {
    const { identity } = place
    const held = this.#held.get(identity)
    const fence = this.fenceOf(place)
    this.#held.delete(identity)
    try {
      return await release(fence)
    } catch (error) {
      if (held !== undefined) this.#held.set(identity, held)
      throw error
    }
  }

  /** The fence of a lease that is not over; else 0. */
  fenceOf({ identity }: QueueEntry): number {
    const held = this.#held.get(identity)
    return held !== undefined && held.deadline > this.#clock.now() ? held.fence : 0
  }

  /** Who lets a lease run out tells nobody. */
  #sweep(): void {
    const now = this.#clock.now()
    for (const [identity, { deadline }] of this.#held) {
      if (deadline <= now) this.#held.delete(identity)
    }
    this.#sweepAt = Math.max(FEW, 2 * this.#held.size)
  }
}
