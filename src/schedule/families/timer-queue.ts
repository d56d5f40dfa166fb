import type { Clock, Timer } from '../../core/contract/clock.ts'
import { Heap, HeapNode } from '../../core/util/heap.ts'
import { MAX_SLEEP_MS } from '../timing/intervals.ts'

/**
 * The timers of all rows of a family, on one timer of the clock. The clock wakes up about 800 times
 * for each timer of a day, to notice a suspension. A pending timer keeps the process alive.
 */
export class TimerQueue {
  readonly #clock: Clock
  readonly #heap = new Heap<() => void>()
  /** Timers with the same time fire in the order in which they were set. */
  #count = 0
  #armed: { readonly timer: Timer; readonly localDueAt: number } | undefined

  constructor(clock: Clock) {
    this.#clock = clock
  }

  setTimer(action: () => void, delayMs: number): Timer {
    // The clock of `memory:` has no such wake-ups, and extra timers would slow a test's fake week.
    if (this.#clock.isInProcess) return this.#clock.setTimer(action, delayMs, true)
    const node = new HeapNode(action, this.#count++)
    this.#heap.set(node, this.#clock.now() + Math.max(0, delayMs))
    this.#arm()
    return {
      cancel: () => {
        this.#heap.delete(node)
        // Otherwise the clock's timer at worst fires early, which is cheaper than moving it.
        if (this.#heap.size === 0) this.#disarm()
      },
    }
  }

  #arm(): void {
    const { minKey, size } = this.#heap
    // The clock notices a suspension only after 1% of a timer's delay. Behind the timer of a monthly
    // row, all others would then wait for hours.
    const localDueAt = Math.min(minKey, this.#clock.now() + MAX_SLEEP_MS)
    if (size === 0 || (this.#armed && this.#armed.localDueAt <= localDueAt)) return
    this.#disarm()
    const delayMs = localDueAt - this.#clock.now()
    const timer = this.#clock.setTimer(() => this.#fire(localDueAt), delayMs, true)
    this.#armed = { timer, localDueAt }
  }

  #disarm(): void {
    this.#armed?.timer.cancel()
    this.#armed = undefined
  }

  #fire(localDueAt: number): void {
    this.#armed = undefined
    // Rounding can leave the clock just before the time that the timer was set for.
    const localNow = Math.max(this.#clock.now(), localDueAt)
    while (this.#heap.minKey <= localNow) {
      const action = this.#heap.pop()
      action()
    }
    this.#arm()
  }
}
