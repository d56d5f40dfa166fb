import { setTimeout as sleep } from 'node:timers/promises'
import { backoffMs } from '../../core/timing/backoff.ts'
import type { Holdfast } from '../../index.ts'
import { MAX_DURATION_MS } from '../common/arguments.ts'
import { connectTo } from '../common/connection.ts'
import { CliError, EXIT } from '../common/exit.ts'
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
  url: string | undefined,
  deadline: number,
  signal: AbortSignal,
  outages: OutageReporter,
): Promise<Holdfast> {
  let lastError: Error | undefined
  for (let failures = 0; ; failures++) {
    const connecting = connectTo(url)
    const attemptDeadline = failures === 0 ? Number.POSITIVE_INFINITY : deadline
    const cleanup = new AbortController()
    try {
      const holdfast = await Promise.race([
        connecting,
        rejectOnAbortOrDeadline(signal, attemptDeadline, cleanup.signal),
      ])
      outages.onSuccess()
      return holdfast
    } catch (error) {
      if (signal.aborted || error === DEADLINE_EXCEEDED) {
        connecting.then((late) => late.close()).catch(() => {})
        signal.throwIfAborted()
        throw lastError ?? unreachableError()
      }
      const remainingMs = deadline - performance.now()
      if (!isTransient(error) || remainingMs <= 0) throw error
      lastError = error
      outages.onFailure(error, 0)
      await sleep(Math.min(remainingMs, retryDelayMs(failures)), undefined, { signal })
    } finally {
      cleanup.abort()
    }
  }
}

const DEADLINE_EXCEEDED: Error = new Error('Deadline exceeded')

function unreachableError(): Error {
  return new CliError(
    EXIT.unavailable,
    'the engine did not respond before --wait expired. Check the URL and the server.',
  )
}

/** Never settles once `cleanup` has aborted. */
async function rejectOnAbortOrDeadline(
  signal: AbortSignal,
  deadline: number,
  cleanup: AbortSignal,
): Promise<never> {
  const remainingMs = deadline - performance.now()
  const timeout =
    remainingMs > 0 && remainingMs < MAX_DURATION_MS
      ? AbortSignal.timeout(Math.ceil(remainingMs))
      : undefined
  return await new Promise((_, reject) => {
    const options = { once: true, signal: cleanup }
    const abort = (): void => reject(signal.reason as Error)
    if (signal.aborted) abort()
    signal.addEventListener('abort', abort, options)
    timeout?.addEventListener('abort', () => reject(DEADLINE_EXCEEDED), options)
  })
}
