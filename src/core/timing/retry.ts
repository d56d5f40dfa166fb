import { type Clock, type Random, sleep } from '../contract/clock.ts'
import { EngineError } from '../contract/errors.ts'
import { onAbort } from '../util/abort.ts'
import { backoffMs, withJitter } from './backoff.ts'

/** First pause and longest pause between two tries, before jitter. */
const FIRST_PAUSE_MS = 20
const LONGEST_PAUSE_MS = 500

/** All that pause try together no more often than once in this time. */
const EACH_MS = 1

/** No turn is further away: what keeps the others may be no trouble of this call. */
const LONGEST_TURN_MS = 2000

interface RetryLimits {
  readonly clock: Clock
  readonly random: Random
  readonly until: () => number
  readonly signal?: AbortSignal
  readonly queue: RetryQueue
}

/**
 * Calls of one process that pause before they try again. An engine that is away for some seconds
 * leaves thousands of them to a busy process: if each tried for itself, the failures would keep it
 * from renewing its leases in time. So the more there are, the longer each pauses, and the first
 * that gets through is followed by the others.
 */
export class RetryQueue {
  /** Each goes on by being called; the oldest comes first. */
  readonly #pausing = new Set<() => void>()

  /** Rejects with the signal's reason as soon as that aborts. */
  pause({ clock, random, until, signal }: RetryLimits, leastMs: number): Promise<void> {
    const longestMs = Math.min(LONGEST_TURN_MS, until() - clock.now())
    const share = 0.5 + random.fraction() / 2
    const turnMs = share * Math.min(longestMs, 2 * this.#pausing.size * EACH_MS)
    const pauseMs = Math.max(leastMs, turnMs)
    return new Promise((resolve, reject) => {
      if (signal?.aborted) return reject(signal.reason as Error)
      const end = (): void => {
        this.#pausing.delete(goOn)
        timer.cancel()
        stop?.()
      }
      const goOn = (): void => {
        end()
        resolve()
      }
      const timer = clock.setTimer(goOn, pauseMs, true)
      const stop =
        signal &&
        onAbort(signal, () => {
          end()
          reject(signal.reason as Error)
        })
      this.#pausing.add(goOn)
    })
  }

  /**
   * A call that had failed will try no more, mostly since it was answered. The oldest goes on, and
   * after it the next: all at once would stop the process.
   */
  next(): void {
    const [goOn] = this.#pausing
    goOn?.()
  }
}

/** The pause before try number `failures + 1`: doubling, capped, between half and all of it. */
export function retryDelayMs(failures: number, random: Random): number {
  return withJitter(backoffMs(failures - 1, FIRST_PAUSE_MS, LONGEST_PAUSE_MS), random)
}

/**
 * Repeats an engine call, which is harmless by contract, until it is answered, fails for a reason
 * that will not pass, the clock passes `until()`, or `signal` aborts. Rejects with the last error
 * of the call, or with the signal's reason.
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

/** Like `persist`, for a call that was tried once and failed with `first`. */
export async function retryAfterFailure<T>(
  first: unknown,
  call: () => Promise<T>,
  limits: RetryLimits,
  onFailure?: (error: EngineError) => void,
): Promise<T> {
  let error = first
  for (let failures = 1; ; failures++) {
    if (!(error instanceof EngineError)) throw error
    onFailure?.(error)
    const pauseMs = retryDelayMs(failures, limits.random)
    if (!error.transient || limits.clock.now() + pauseMs >= limits.until()) throw error
    // The first try again is quick: what failed may be this call alone.
    if (failures === 1) await sleep(limits.clock, pauseMs, limits.signal)
    else await limits.queue.pause(limits, pauseMs)
    try {
      const answer = await call()
      limits.queue.next()
      return answer
    } catch (failure) {
      error = failure
      if (!(error instanceof EngineError && error.transient)) limits.queue.next()
    }
  }
}
