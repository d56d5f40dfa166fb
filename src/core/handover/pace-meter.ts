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
  /** The two releases before the latest. */
  #earlierMs: readonly [number, number] = [0, 0]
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
    const isFirst = this.releasedAt === Number.NEGATIVE_INFINITY
    this.releasedAt = now
    this.holdMs = isFirst ? holdMs : this.holdMs + (holdMs - this.holdMs) * WEIGHT
    // The median ignores a single pause.
    this.releaseMs = median(...this.#earlierMs, releaseMs)
    this.#earlierMs = [this.#earlierMs[1], releaseMs]
    // Calls with a label of their own cannot share an entry, and would only queue late.
    this.canPass = about !== undefined && about === this.#about
    this.#about = about ?? this.#about
  }
}

function median(a: number, b: number, c: number): number {
  return Math.max(Math.min(a, b), Math.min(Math.max(a, b), c))
}
