/// <reference lib="esnext.disposable" preserve="true" />

import type { Holdfast } from '../core/holdfast.ts'
import { recordsOf } from '../core/lease/records.ts'
import { checkFunction, formatValue } from '../core/options/validation.ts'
import {
  type JobRunContext,
  SCHEDULE_OPTIONS,
  type ScheduleOptions,
  scheduleSettings,
  type Timing,
} from './options.ts'
import { Runner } from './runner.ts'

export type {
  CronTiming,
  IntervalTiming,
  JobContext,
  JobErrorContext,
  JobRunContext,
  ManualTiming,
  ScheduleOptions,
  Timing,
} from './options.ts'

/** A running schedule. It keeps the process alive until it is stopped or its Holdfast closes. */
export interface ScheduleHandle extends AsyncDisposable {
  /**
   * Starts no more runs in this process, and resolves when its current run has finished or lost
   * its lease. Called from inside the job, it resolves immediately. It is idempotent and never
   * rejects.
   */
  stop(): Promise<void>
}

/**
 * Runs `job` at each tick on one of the processes that make this call with the same `name`. Ticks
 * follow the engine's clock, and each run holds the mutex `name`. `holdfast.jobs()` lists the runs.
 *
 * Throws `UnsupportedError` if the engine cannot store job history. Later errors go to `onError`.
 * @example
 * ```ts
 * const nightly = schedule(holdfast, 'report', { cron: '30 2 * * *', retries: 2 }, buildReport)
 * await nightly.stop()
 * ```
 */
export function schedule(
  holdfast: Holdfast,
  name: string,
  options: Timing & ScheduleOptions,
  job: (context: JobRunContext) => unknown,
): ScheduleHandle
export function schedule(
  holdfast: Holdfast,
  name: string,
  options: Timing & ScheduleOptions,
  job: (context: JobRunContext) => unknown,
  misplaced?: unknown,
): ScheduleHandle {
  const runtime = (holdfast as Partial<Holdfast> | undefined)?.runtime
  if (runtime === undefined) {
    const got = formatValue(holdfast)
    throw new TypeError(`holdfast must come from createHoldfast() or await connect(), got ${got}.`)
  }
  if (misplaced !== undefined) {
    throw new TypeError('Options of schedule() go in its third argument, with cron or everyMs.')
  }
  const settings = scheduleSettings(options)
  checkFunction('job', job)
  runtime.warnUnknownOptions(options, SCHEDULE_OPTIONS)
  const { ttlMs, maxHoldMs, lockDelayMs, label } = options
  const lease = { ttlMs, maxHoldMs, lockDelayMs, label, minHoldMs: 0, renew: true }
  const mutex = holdfast.mutex(name, lease)
  const closing = runtime.closingError(name)
  if (closing !== undefined) throw closing
  recordsOf(runtime, name)
  const runner = new Runner(mutex, settings, job)
  runner.start()
  const stop = (): Promise<void> => runner.stop()
  return { stop, [Symbol.asyncDispose]: stop }
}
