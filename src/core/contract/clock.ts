import { onAbort } from '../util/abort.ts'

/** A timer that has been set. */
export interface Timer {
  /** Stops the timer. Calling it again, or after it fired, does nothing. */
  cancel(): void
}

/**
 * Time, handed in from outside, so that everything above the engines runs under a simulated clock.
 */
export interface Clock {
  /**
   * Milliseconds that never go back and that count the time a machine was suspended. The zero is
   * arbitrary.
   */
  now(): number
  /**
   * Calls `action` once, `delayMs` from now. Any number is accepted: below 0 counts as 0, and a
   * delay past the platform's limit fires no earlier than asked. A timer does not keep the process
   * alive, unless it is `awaited`: a call of the program would end without an answer.
   */
  setTimer(action: () => void, delayMs: number, awaited?: boolean): Timer
  /**
   * Total time for which the event loop has been blocked, given the current value of `now()`.
   * Timeouts for replies exclude that time. Without this method they count all of it.
   */
  blockedMs?(now: number): number
}

/** Chance, handed in from outside. */
export interface Random {
  /** 128 random bits as 32 lowercase hex digits, from a cryptographic source. */
  identity(): string
  /** A fraction from 0 up to 1, for jitter only. */
  fraction(): number
}

/**
 * Resolves after `ms`; rejects with the signal's reason as soon as that aborts. A call of the program
 * waits for it and keeps the process running, unless `awaited` is false.
 */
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
      stop?.()
      resolve()
    }
    const timer = clock.setTimer(wake, ms, awaited)
    const stop =
      signal &&
      onAbort(signal, () => {
        timer.cancel()
        reject(signal.reason as Error)
      })
  })
}
