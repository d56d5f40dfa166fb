import { type Clock, type Random, sleep } from '../contract/clock.ts'
import { EngineError } from '../contract/errors.ts'
import { onAbort } from '../util/abort.ts'
import { backoffMs, withJitter } from './backoff.ts'

/** Backoff limits, before jitter. */
const INITIAL_DELAY_MS = 20
const MAX_DELAY_MS = 500

/** The target spacing between retries across all queued calls. */
const SPACING_MS = 1

/** Caps the delay from queueing, because the other calls may be failing for unrelated reasons. */
const MAX_QUEUE_DELAY_MS = 2000

interface RetryLimits {
  readonly clock: Clock
  readonly random: Random
  readonly until: () => number
  readonly signal?: AbortSignal
  readonly queue: RetryQueue
}

/**
 * Throttles retries. During an outage, thousands of calls retrying independently would starve lease
 * renewals. So the delay grows with the queue, and each call that succeeds wakes the next.
 */
export class RetryQueue {
  /** The wake-up functions of paused calls, oldest first. */
  readonly #paused = new Set<() => void>()

  /** Rejects with the signal's reason as soon as that aborts. */
  pause({ clock, random, until, signal }: RetryLimits, minMs: number): Promise<void> {
    const maxMs = Math.min(MAX_QUEUE_DELAY_MS, until() - clock.now())
    const queueDelayMs = withJitter(Math.min(maxMs, 2 * this.#paused.size * SPACING_MS), random)
    const delayMs = Math.max(minMs, queueDelayMs)
    return new Promise((resolve, reject) => {
      if (signal?.aborted) return reject(signal.reason as Error)
      const cleanUp = (): void => {
        this.#paused.delete(wake)
        timer.cancel()
        unsubscribe?.()
      }
      const wake = (): void => {
        cleanUp()
        resolve()
      }
      const timer = clock.setTimer(wake, delayMs, true)
      const unsubscribe =
        signal &&
        onAbort(signal, () => {
          cleanUp()
          reject(signal.reason as Error)
        })
      this.#paused.add(wake)
    })
  }

  /** Wakes only the oldest call, because waking them all would block the event loop. */
  wakeNext(): void {
    const [wake] = this.#paused
    wake?.()
  }
}

/** The delay after `failures` consecutive failures: capped exponential backoff with jitter. */
export function retryDelayMs(failures: number, random: Random): number {
  return withJitter(backoffMs(failures - 1, INITIAL_DELAY_MS, MAX_DELAY_MS), random)
}

/**
 * Retries an idempotent engine call until it succeeds, fails permanently, reaches `until()` or is
 * aborted. Rejects with the last error or the signal's reason.
 */
export async function retry<T>(
  call: () => Promise<T>,
  limits: RetryLimits,
  onFailure?: (error: EngineError) => void,
): Promise<T> {
  try {
    return await call()
  } catch (error) {
    return await retryAfterFailure(error, call, limits, onFailure)
  }
}

/** Like `retry`, for a call whose first attempt has already failed. */
export async function retryAfterFailure<T>(
  firstError: unknown,
  call: () => Promise<T>,
  limits: RetryLimits,
  onFailure?: (error: EngineError) => void,
): Promise<T> {
  let error = firstError
  for (let failures = 1; ; failures++) {
    if (!(error instanceof EngineError)) throw error
    onFailure?.(error)
    const delayMs = retryDelayMs(failures, limits.random)
    if (!error.transient || limits.clock.now() + delayMs >= limits.until()) throw error
    // The first retry skips the queue, because the failure may be an isolated one.
    if (failures === 1) await sleep(limits.clock, delayMs, limits.signal)
    else await limits.queue.pause(limits, delayMs)
    try {
      const result = await call()
      limits.queue.wakeNext()
      return result
    } catch (failure) {
      error = failure
      if (!(error instanceof EngineError && error.transient)) limits.queue.wakeNext()
    }
  }
}
