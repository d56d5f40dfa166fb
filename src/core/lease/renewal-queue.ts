import { Heap } from '../util/heap.ts'

/** Enough entries to keep a server busy, and few enough for it to reply well within a timeout. */
const MAX_IN_FLIGHT = 2000

/** Limits the rate at which a backlog is sent to an engine that fails fast. */
const FAILURE_PAUSE_MS = 100

/** Renewals that are due, most urgent first, with a bound on how many are in flight. */
export class RenewalQueue<T> extends Heap<T> {
  #inFlight = 0
  #pausedUntil = Number.NEGATIVE_INFINITY
  #drained: Promise<void> | undefined
  #onDrained: (() => void) | undefined

  /** When `take` may be called, or `Infinity` if the queue is empty or has to wait for a reply. */
  get readyAt(): number {
    const isReady = this.size > 0 && this.#inFlight < MAX_IN_FLIGHT
    return isReady ? this.#pausedUntil : Number.POSITIVE_INFINITY
  }

  /** Removes the most urgent renewal, which counts as in flight until `settle`. */
  take(): T {
    this.#inFlight += 1
    return this.pop()
  }

  settle(failedAt: number | undefined): void {
    this.#inFlight -= 1
    if (this.size > 0) {
      if (failedAt !== undefined) this.#pausedUntil = failedAt + FAILURE_PAUSE_MS
    } else if (this.#inFlight === 0) {
      this.#onDrained?.()
      this.#onDrained = undefined
      this.#drained = undefined
    }
  }

  /** Resolves when the last renewal of a backlog settles. Returns nothing without a backlog. */
  drained(): Promise<void> | undefined {
    if (this.size === 0) return undefined
    this.#drained ??= new Promise((resolve) => {
      this.#onDrained = resolve
    })
    return this.#drained
  }
}
