import { EngineError, type Mutex } from 'holdfast'
import { type Timing, withTimeWindows } from 'holdfast/testing'
import { repeatableAttempt } from './faults/armed.ts'

const TICK_MS = 10

/**
 * `withTimeWindows` on a clock that advances only while this process is stalled. It suits steps
 * that outlast their margin by design, such as renewing a lease for three TTLs: a window of real
 * time would always have closed, and would excuse every failure.
 */
export async function withStallWindows<T>(test: (timing: Timing) => Promise<T>): Promise<T> {
  let stalledMs = 0
  let tickedAt = performance.now()
  const now = (): number => {
    const previous = tickedAt
    tickedAt = performance.now()
    // A timer that is up to one tick late is ordinary jitter.
    stalledMs += Math.max(0, tickedAt - previous - 2 * TICK_MS)
    return stalledMs
  }
  const timer = setInterval(now, TICK_MS)
  try {
    return await withTimeWindows((timing) => repeatableAttempt(() => test(timing)), { now })
  } finally {
    clearInterval(timer)
  }
}

/** Runs steps that contain no safety assertion in one window of `marginMs * scale` of stalls. */
export function inStallWindow<T>(
  marginMs: number,
  steps: (scale: number) => Promise<T>,
): Promise<T> {
  return withStallWindows(({ scale, openWindow }) =>
    openWindow(marginMs * scale)(() => steps(scale)),
  )
}

/**
 * Returns the error of a short wait for a held mutex. The server must reply within the timeout for
 * the waiter to learn that the mutex is held. A grant always fails the test.
 */
export function timeoutErrorOf(mutex: Mutex, timeoutMs: number): Promise<unknown> {
  return withTimeWindows(async ({ scale, openWindow }) => {
    const beforeTimeout = openWindow(timeoutMs * scale)
    try {
      await mutex.acquire({ timeoutMs: timeoutMs * scale })
    } catch (error) {
      return await beforeTimeout(() => {
        if (error instanceof EngineError) throw error
        return error
      })
    }
    throw new Error(`The lock "${mutex.name}" was granted although it is held.`)
  })
}
