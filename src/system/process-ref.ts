import { clearInterval, setInterval } from './timers.ts'

const MAX_TIMER_MS = 2_147_483_647

/** Keeps the process running while a call waits for something that holds no socket or timer. */
export class ProcessRef {
  #timer: NodeJS.Timeout | undefined

  /** Keeps the process running, or lets it exit. Calls are not counted: the last one wins. */
  set(isActive: boolean): void {
    if (!isActive) this.#timer?.unref()
    // Reusing the timer is cheaper than creating one for each wait.
    else if (this.#timer) this.#timer.ref()
    else this.#timer = setInterval(() => {}, MAX_TIMER_MS)
  }

  /** Lets the process exit and frees the timer. */
  clear(): void {
    clearInterval(this.#timer)
    this.#timer = undefined
  }
}
