import { AcquireTimeoutError } from '../contract/errors.ts'
import type { Lease } from '../lease/lease.ts'
import { asChecked, OPTIONS } from '../options/option-names.ts'
import { type LeaseOptions, MAX_MS } from '../options/options.ts'
import { checkFunction, checkInteger, checkObject, formatValue } from '../options/validation.ts'
import { Lock } from './lock.ts'
import type { Mutex } from './mutex.ts'

/** The result of one `oncePer` call. */
export type OncePerOutcome<T> =
  | { readonly ran: true; readonly value: T }
  /** The mutex was unavailable, usually because the job already ran or is still running. */
  | { readonly ran: false; readonly value?: undefined }

/**
 * Runs `job` on only one machine per period. Call it from a timer or cron on every machine, with
 * the same `periodMs`: the time between ticks, 2 to 2147483647.
 *
 * The first caller keeps the mutex for at least `minHoldMs`, half a period by default, so the
 * machines' ticks may be that far apart. Ticks are skipped while the job is running. Rejects like
 * `Lock.run`. A failed job keeps its minimum hold and is not retried.
 * @example
 * ```ts
 * const { ran } = await oncePer(holdfast.mutex('digest'), 3_600_000, () => sendDigest())
 * ```
 */
export async function oncePer<T>(
  mutex: Mutex,
  periodMs: number,
  job: (lease: Lease) => T | PromiseLike<T>,
  options: LeaseOptions = {},
): Promise<OncePerOutcome<T>> {
  if (typeof (mutex as Partial<Mutex> | undefined)?.run !== 'function') {
    throw new TypeError(
      `mutex must be a mutex, as of holdfast.mutex(name), got ${formatValue(mutex)}.`,
    )
  }
  checkInteger('periodMs', periodMs, 2, MAX_MS)
  checkFunction('job', job)
  checkObject('options', options)
  if (mutex instanceof Lock) mutex.warnUnknownOptions(options, OPTIONS.oncePer)
  let started = false
  const work = (lease: Lease) => {
    started = true
    return job(lease)
  }
  try {
    const minHoldMs = options.minHoldMs ?? Math.floor(periodMs / 2)
    const value = await mutex.run(work, asChecked({ ...options, minHoldMs, timeoutMs: 0 }))
    return { ran: true, value }
  } catch (error) {
    if (!started && error instanceof AcquireTimeoutError) return { ran: false }
    throw error
  }
}
