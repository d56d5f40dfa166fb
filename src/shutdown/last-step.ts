import type { KeepAlive } from '../core/lease/keep-alive.ts'
import type { Runtime } from '../core/runtime/runtime.ts'
import { onAbort } from '../core/util/abort.ts'
import { monotonicMs } from '../system/timers.ts'
import { delay } from './delay.ts'

const LAST_STEP_MS = 1000

/**
 * Gives time to the code that follows the last lock, which Holdfast cannot see. See "Shutting down
 * on a signal" in docs/internals/core.md.
 */
export class LastStep {
  readonly #runtimes: readonly Runtime[]
  /** Resolves when work may be running without its lock, so that only the exit stops it. */
  readonly #unprotected: Promise<unknown>
  /** The leases that were still held when their instance closed. */
  readonly #aborted: KeepAlive[] = []
  #releasedAt = Number.NEGATIVE_INFINITY

  constructor(runtimes: readonly Runtime[]) {
    this.#runtimes = runtimes
    this.#unprotected = Promise.race(runtimes.map(whenUnprotected))
    for (const { closing, events, scheduler } of runtimes) {
      onAbort(closing, () => {
        for (const each of scheduler.participants) {
          if (each.leased) this.#aborted.push(each as KeepAlive)
        }
      })
      events.on('released', () => {
        this.#releasedAt = monotonicMs()
      })
    }
  }

  /** Whether work may still be running under a lease that `close` has ended. */
  get hasAbortedWork(): boolean {
    return this.#aborted.some(({ hasCallback, isWorking }) => !hasCallback || isWorking)
  }

  /** Waits if the last lock has just been released. Timers can still use locks meanwhile. */
  async beforeClose(): Promise<void> {
    const isRecent = monotonicMs() - this.#releasedAt < LAST_STEP_MS
    if (isRecent && !this.#runtimes.some(holdsLock)) await this.#wait()
  }

  /** Waits if a lock was released during the closing that began at `startedAt`. */
  async afterClose(startedAt: number, limit: Promise<unknown>): Promise<void> {
    if (this.#releasedAt < startedAt) return
    // Otherwise, this wait would give a timer time to crash, and a consumer to fail its backlog.
    for (const runtime of this.#runtimes) runtime.refusalDelayMs = LAST_STEP_MS
    await Promise.race([this.#wait(), limit])
    for (const runtime of this.#runtimes) runtime.refusalDelayMs = 0
  }

  async #wait(): Promise<void> {
    await Promise.race([delay(LAST_STEP_MS), this.#unprotected])
  }
}

export function holdsLock({ scheduler }: Runtime): boolean {
  return scheduler.participants.some(({ leased }) => leased)
}

/** Resolves when a lease is lost, or is ended by any call of `close`. */
function whenUnprotected(runtime: Runtime): Promise<void> {
  return new Promise((resolve) => {
    runtime.events.on('lost', () => resolve())
    onAbort(runtime.closing, () => {
      if (holdsLock(runtime)) resolve()
    })
    if (runtime.closed) resolve()
  })
}
