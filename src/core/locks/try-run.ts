import type { Occupant, Recovery } from '../contract/engine.ts'
import { AcquireTimeoutError } from '../contract/errors.ts'
import { warnIfOwnJob } from '../monitors/job-own-lock.ts'
import { checkLeaseOptions, checkWork, parseSignal, type RunOptions } from '../options/options.ts'
import type { Runtime } from '../runtime/runtime.ts'

/** The result of `tryRun`. If `ran` is `false`, the work never started. */
export type TryRunOutcome<T> =
  | { readonly ran: true; readonly value: T }
  | {
      readonly ran: false
      readonly value?: undefined
      /** `held`: other callers hold or wait for the lock. `recovering`: grants are paused. */
      readonly reason: 'held' | 'recovering'
      /** The holder, if the engine reported one. */
      readonly occupant?: Occupant
      /** The pause, if the reason is `recovering`. */
      readonly recovery?: Recovery
    }

interface Runnable<L> {
  run<T>(work: (lease: L) => T | PromiseLike<T>, options: RunOptions): Promise<T>
}

export async function tryRun<L, T>(
  runtime: Runtime,
  lock: Runnable<L>,
  work: (lease: L) => T | PromiseLike<T>,
  options: RunOptions = {},
): Promise<TryRunOutcome<T>> {
  checkWork(work)
  checkLeaseOptions(options)
  const { timeoutMs = 0 } = options
  let hasStarted = false
  const start = (lease: L): T | PromiseLike<T> => {
    hasStarted = true
    return work(lease)
  }
  try {
    const value = await lock.run(start, { ...options, timeoutMs, signal: parseSignal(options) })
    return { ran: true, value }
  } catch (error) {
    if (hasStarted || !(error instanceof AcquireTimeoutError)) throw error
    const { occupant, recovery, blockedMs } = error
    // An explicit `reentrant: false` says that the enclosing lease is meant to refuse the call.
    if (options.reentrant === undefined) warnIfOwnJob(runtime, occupant)
    if (recovery !== undefined) return { ran: false, reason: 'recovering', recovery }
    if (occupant !== undefined) return { ran: false, reason: 'held', occupant }
    // A blocked event loop used up the timeout, and the lock may well be free.
    if (blockedMs > 0) throw error
    return { ran: false, reason: 'held' }
  }
}
