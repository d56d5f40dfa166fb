import type { Recovery } from '../contract/engine.ts'
import { AcquireTimeoutError, type LeaseLostError } from '../contract/errors.ts'
import { RunRecorder } from '../jobs/recorder.ts'
import type { Lease } from '../lease/lease.ts'
import type { Runtime } from '../lease/runtime.ts'
import { asChecked, OPTIONS } from '../options/option-names.ts'
import { type LeaseOptions, MAX_MS, parseSignal } from '../options/options.ts'
import {
  checkFunction,
  checkObject,
  checkOptionalBoolean,
  formatValue,
  parseDuration,
} from '../options/validation.ts'
import { untilAborted } from '../util/abort.ts'
import { DelayedTick } from './delayed-tick.ts'
import { Lock } from './lock.ts'

/** The result of one `oncePer` call. */
export type OncePerOutcome<T> =
  | { readonly ran: true; readonly value: T }
  /** The mutex was unavailable, usually because the job already ran or is still running. */
  | { readonly ran: false; readonly value?: undefined }

/**
 * Runs `job` on only one machine per period. Call it from the same cron on every machine, with
 * the same `periodMs`: the time between ticks, 2 to 2147483647. Do not use `setInterval`, whose
 * ticks depend on when each process started; use `schedule` from `holdfast/schedule` instead.
 *
 * The first caller keeps the mutex for at least `minHoldMs`, half a period by default, so the
 * machines' ticks may be that far apart. Ticks are skipped while the job is running. Rejects like
 * `Lock.run`. A failed job keeps its minimum hold and is not retried.
 *
 * During a recovery pause the call waits, until `signal` aborts or the Holdfast closes. The job
 * then runs once, on one machine, for all the ticks of that pause.
 * @example
 * ```ts
 * const { ran } = await oncePer(holdfast.mutex('digest'), 3_600_000, () => sendDigest())
 * ```
 */
export async function oncePer<T>(
  mutex: Lock,
  periodMs: number,
  job: (lease: Lease) => T | PromiseLike<T>,
  options: LeaseOptions & {
    readonly signal?: AbortSignal | undefined
    /** Whether to record the run for `holdfast.jobs()`. Default: `true`. */
    readonly history?: boolean | undefined
  } = {},
): Promise<OncePerOutcome<T>> {
  if (typeof (mutex as Partial<Lock> | undefined)?.run !== 'function') {
    throw new TypeError(
      `mutex must be a mutex from holdfast.mutex(name), got ${formatValue(mutex)}.`,
    )
  }
  periodMs = parseDuration('periodMs', periodMs, 2, MAX_MS)
  checkFunction('job', job)
  checkObject('options', options)
  checkOptionalBoolean('history', options.history)
  const runtime = mutex instanceof Lock ? mutex.runtime : undefined
  runtime?.warnUnknownOptions(options, OPTIONS.oncePer)
  let started = false
  let success: OncePerOutcome<T> | undefined
  const work = (lease: Lease) => {
    started = true
    const recorder =
      runtime && options.history !== false && RunRecorder.start(runtime, lease, periodMs)
    if (!recorder) return job(lease)
    return recorder.record(job, (value) => {
      success = { ran: true, value }
    })
  }
  const attempt = async (minHoldMs: number): Promise<OncePerOutcome<T> | Recovery> => {
    try {
      const value = await mutex.run(work, asChecked({ ...options, minHoldMs, timeoutMs: 0 }))
      return { ran: true, value }
    } catch (error) {
      // Expiry or close() while the result was being recorded did not affect the job.
      if (success && (error as LeaseLostError).reason !== 'refused') return success
      if (started || !(error instanceof AcquireTimeoutError)) throw error
      // A stand-in for a mutex has no clock to wait on, so it reports the pause.
      if (error.recovery !== undefined && runtime === undefined) throw error
      return error.recovery ?? { ran: false }
    }
  }
  const minHoldMs = options.minHoldMs ?? Math.floor(periodMs / 2)
  const first = await attempt(minHoldMs)
  if ('ran' in first) return first

  const signal = parseSignal(options)
  const tick = new DelayedTick(runtime as Runtime, { periodMs, minHoldMs })
  const retry = async (): Promise<OncePerOutcome<T>> => {
    let result: OncePerOutcome<T> | Recovery = first
    while (!('ran' in result)) {
      await tick.waitForRetry(result, signal)
      result = await attempt(tick.minHoldMs)
    }
    return result
  }
  return await coalesce(mutex, signal, retry, () => started)
}

/** The retrying call of each lock name. It resolves to whether the job was started anywhere. */
const retrying = new WeakMap<Runtime, Map<string, Promise<boolean>>>()

/**
 * Lets one call per lock retry, so that ticks that pile up in a pause add no load. The others share
 * its run, or take over if it fails before the job starts.
 */
async function coalesce<T>(
  { runtime, name }: Lock,
  signal: AbortSignal | undefined,
  retry: () => Promise<OncePerOutcome<T>>,
  hasStarted: () => boolean,
): Promise<OncePerOutcome<T>> {
  const calls = retrying.get(runtime) ?? new Map<string, Promise<boolean>>()
  retrying.set(runtime, calls)
  for (let earlier = calls.get(name); earlier !== undefined; earlier = calls.get(name)) {
    signal?.throwIfAborted()
    if (await (signal ? untilAborted(signal, earlier) : earlier)) return { ran: false }
  }
  const outcome = retry().finally(() => calls.delete(name))
  calls.set(
    name,
    outcome.then(() => true, hasStarted),
  )
  return await outcome
}
