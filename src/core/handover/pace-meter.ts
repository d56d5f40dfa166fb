import type { Pace } from './rules.ts'

/** The weight of a new hold in the average, which then follows a change within a few leases. */
const WEIGHT = 1 / 4

/** Measures the leases of one mutex that this process releases to the engine. */
export class PaceMeter implements Pace {
  releaseMs = 0
  holdMs = 0
  canPass = false
  releasedAt: number = Number.NEGATIVE_INFINITY
  readonly #isNotified: boolean
  /** They start at 0, so that no single release makes the server seem distant. */
  readonly #releases = new MedianOfThree(0)
  #holds: MedianOfThree | undefined
  #about: string | undefined

  constructor(isNotified: boolean) {
    this.#isNotified = isNotified
  }

  /** A handoff ends in another process. A waiter that is not notified has to ask for its grant. */
  get handoffMs(): number {
    return this.#isNotified ? this.releaseMs : 2 * this.releaseMs
  }

  /** `about` is the lease's owner info, or `undefined` if the lease depended on its own entry. */
  add(holdMs: number, releaseMs: number, about: string | undefined, now: number): void {
    if (this.#holds === undefined) {
      this.#holds = new MedianOfThree(holdMs)
      this.holdMs = holdMs
    }
    this.holdMs += (this.#holds.add(holdMs) - this.holdMs) * WEIGHT
    this.releaseMs = this.#releases.add(releaseMs)
    this.releasedAt = now
    // Calls with a label of their own cannot share an entry, and would only queue late.
    this.canPass = about !== undefined && about === this.#about
    this.#about = about ?? this.#about
  }
}

/** Ignores a single pause, after which a lock needs handover most. */
class MedianOfThree {
  #older: number
  #newer: number

  constructor(initial: number) {
    this.#older = initial
    this.#newer = initial
  }

  /** Returns the median of this sample and the two before it. */
  add(sample: number): number {
    const low = Math.min(this.#older, this.#newer)
    const high = Math.max(this.#older, this.#newer)
    this.#older = this.#newer
    this.#newer = sample
    return Math.max(low, Math.min(high, sample))
  }
}
