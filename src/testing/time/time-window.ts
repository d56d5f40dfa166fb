import type { Clock } from '../../core/contract/clock.ts'

/** The factor by which each attempt lengthens a test's durations. */
const SCALES = [1, 2, 4, 8]

/** Servers round to whole milliseconds, and a lease is trusted for slightly less than its TTL. */
const USABLE_SHARE = 0.95

/**
 * Runs steps whose expected result holds only until the window closes. A failure before then fails
 * the test. A failure afterwards proves nothing, so the test restarts with longer durations.
 */
export type TimeWindow = <T>(steps: () => T | Promise<T>) => Promise<T>

/** What one attempt of a test with real-time windows receives. */
export interface Timing {
  /** Multiply the test's durations by this factor. It is 1 on the first attempt. */
  readonly scale: number
  /** Opens a window that closes `ms` from now. Open it before the request that starts a TTL. */
  readonly openWindow: (ms: number) => TimeWindow
}

/**
 * Runs a test that needs some of its steps to finish in time, such as queueing before a short lease
 * expires. The test runs again, with doubled durations and at most three times, only if such a step
 * failed after its window had closed. Any other failure is final, so keep assertions that hold at
 * any speed (fencing tokens, counters, overlap) outside the windows.
 *
 * @example
 * ```ts
 * await withTimeWindows(async ({ scale, openWindow }) => {
 *   const mutex = holdfast.mutex(randomUUID(), { ttlMs: 200 * scale, renew: false })
 *   const beforeExpiry = openWindow(200 * scale)
 *   await mutex.acquire()
 *   await beforeExpiry(async () => assert.equal(await mutex.tryAcquire(), null))
 * })
 * ```
 */
export async function withTimeWindows<T>(
  test: (timing: Timing) => Promise<T>,
  clock: Pick<Clock, 'now'> = performance,
): Promise<T> {
  const missed: unknown[] = []
  const openWindow = (ms: number): TimeWindow => {
    const openedAt = clock.now()
    return async (steps) => {
      try {
        return await steps()
      } catch (cause) {
        const elapsedMs = clock.now() - openedAt
        if (elapsedMs < ms * USABLE_SHARE) throw cause
        const message = `A step failed ${Math.round(elapsedMs)} ms into a time window of ${ms} ms.`
        const error = new Error(message, { cause })
        missed.push(error)
        throw error
      }
    }
  }
  for (const scale of SCALES) {
    try {
      return await test({ scale, openWindow })
    } catch (error) {
      if (!missed.includes(error)) throw error
    }
  }
  throw new Error(
    `The test missed a time window in all ${SCALES.length} attempts. ` +
      'Either the machine is overloaded or the code under test is too slow.',
    { cause: missed.at(-1) },
  )
}
