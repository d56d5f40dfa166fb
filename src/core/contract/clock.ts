import { onAbort } from '../util/abort.ts'

/** A handle to a scheduled timer. */
export interface Timer {
  /** Cancels the timer. Does nothing if it has already fired or been cancelled. */
  cancel(): void
}

/** The source of time and timers. It is injected so that tests can simulate time. */
export interface Clock {
  /** Monotonic milliseconds from an arbitrary origin, including time spent suspended. */
  now(): number
  /**
   * Calls `action` once after `delayMs`. A negative delay counts as 0, and one above the platform's
   * limit does not fire early. The timer keeps the process alive only if `awaited` is set, which
   * means that a pending call depends on it.
   */
  setTimer(action: () => void, delayMs: number, awaited?: boolean): Timer
  /**
   * Total time for which the event loop has been blocked, given the current value of `now()`.
   * Timeouts for replies exclude that time. Without this method they count all of it.
   */
  blockedMs?(now: number): number
  /**
   * @internal Like `setTimer`, on a clock whose timers do not notice a jump of a test's date. This
   * one checks for a jump while `isNeeded` returns true.
   */
  setDeadline?(action: () => void, delayMs: number, isNeeded: () => boolean): Timer
  /** @internal Set if everything that shares the engine's data also shares this object. */
  readonly isInProcess?: true
}

/** The source of randomness. It is injected so that tests can be deterministic. */
export interface Random {
  /** 128 random bits as 32 lowercase hex digits, from a cryptographic source. */
  identity(): string
  /** A number in [0, 1), used only for jitter. */
  fraction(): number
}

/** Resolves after `ms` or rejects with the signal's reason. For `awaited`, see `setTimer`. */
export function sleep(
  clock: Clock,
  ms: number,
  signal?: AbortSignal,
  awaited = true,
): Promise<void> {
  return new Promise((resolve, reject) => {
    if (signal?.aborted) {
      reject(signal.reason as Error)
      return
    }
    const wake = (): void => {
      unsubscribe?.()
      resolve()
    }
    const timer = clock.setTimer(wake, ms, awaited)
    const unsubscribe =
      signal &&
      onAbort(signal, () => {
        timer.cancel()
        reject(signal.reason as Error)
      })
  })
}
