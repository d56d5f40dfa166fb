import { setTimeout as sleep } from 'node:timers/promises'
import { backoffMs } from '../../core/timing/backoff.ts'
import { abortable } from '../../core/util/abort.ts'
import type { Holdfast } from '../../index.ts'
import { MAX_DURATION_MS } from '../common/arguments/arguments.ts'
import { connectTo } from '../common/connection.ts'
import type { OutageReporter } from './wait-reporters.ts'

const INITIAL_RETRY_MS = 100
const MAX_RETRY_MS = 5000

function isTransient(error: unknown): error is Error {
  return error instanceof Error && (error as { transient?: unknown }).transient === true
}

export function retryDelayMs(failures: number): number {
  return backoffMs(failures, INITIAL_RETRY_MS, MAX_RETRY_MS)
}

/**
 * Connects, retrying transient errors until `deadline` (by `performance.now()`). The first attempt
 * ignores the deadline, so that a very short `--wait` still has time to connect. Rejects with the
 * last error, or immediately on a signal.
 */
export async function connectWithRetry(
  url: string,
  deadline: number,
  signal: AbortSignal,
  outages: OutageReporter,
): Promise<Holdfast> {
  let lastError: Error | undefined
  for (let failures = 0; ; failures++) {
    const connecting = connectTo(url)
    const timeout = failures === 0 ? undefined : timeoutAt(deadline)
    try {
      const holdfast = await abortable(signal, () => abortable(timeout, () => connecting))
      outages.onSuccess()
      return holdfast
    } catch (error) {
      if (signal.aborted || timeout?.aborted) {
        connecting.then((late) => late.close()).catch(() => {})
        signal.throwIfAborted()
        throw lastError as Error
      }
      const remainingMs = deadline - performance.now()
      if (!isTransient(error) || remainingMs <= 0) throw error
      lastError = error
      outages.onFailure(error, 0)
      await sleep(Math.min(remainingMs, retryDelayMs(failures)), undefined, { signal })
    }
  }
}

/** Returns `undefined` if `deadline` has passed, or is too far away for a timer. */
function timeoutAt(deadline: number): AbortSignal | undefined {
  const remainingMs = deadline - performance.now()
  if (remainingMs <= 0 || remainingMs >= MAX_DURATION_MS) return undefined
  return AbortSignal.timeout(Math.ceil(remainingMs))
}
