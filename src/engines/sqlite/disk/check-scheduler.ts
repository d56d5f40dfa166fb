import type { Clock } from '../../../core/contract/clock.ts'
import { clearInterval, clearTimeout, setInterval, setTimeout } from '../../../system/timers.ts'

/** Polling finds the changes that no file watcher reports. */
const POLL_MS = 1_000

/** A checkpoint can fire thousands of watcher events. */
const THROTTLE_MS = 20

/** Schedules checks for lost files: after watcher events, and periodically while leases last. */
export class CheckScheduler {
  readonly #clock: Clock
  readonly #check: () => void
  #deadline = Number.NEGATIVE_INFINITY
  #pollTimer: NodeJS.Timeout | undefined
  #throttleTimer: NodeJS.Timeout | undefined
  #checkPending = false

  constructor(clock: Clock, check: () => void) {
    this.#clock = clock
    this.#check = check
  }

  /** Polls at least until `deadline`. */
  monitorUntil(deadline: number): void {
    if (deadline > this.#deadline) this.#deadline = deadline
    this.#pollTimer ??= setInterval(() => this.#poll(), POLL_MS).unref()
  }

  /** Checks now, or when the current throttle interval ends. */
  requestCheck(): void {
    if (this.#throttleTimer !== undefined) {
      this.#checkPending = true
      return
    }
    this.#throttleTimer = setTimeout(() => {
      this.#throttleTimer = undefined
      if (!this.#checkPending) return
      this.#checkPending = false
      this.requestCheck()
    }, THROTTLE_MS).unref()
    this.#check()
  }

  close(): void {
    clearInterval(this.#pollTimer)
    clearTimeout(this.#throttleTimer)
    this.#pollTimer = undefined
    this.#throttleTimer = undefined
  }

  #poll(): void {
    if (this.#clock.now() < this.#deadline) return this.#check()
    clearInterval(this.#pollTimer)
    this.#pollTimer = undefined
  }
}
