import type { Lease } from '../core/lease/lease.ts'
import { MAX_KEEP_MS } from '../core/lease/records.ts'
import { type OptionNames, optionNames } from '../core/options/option-names.ts'
import { type LeaseOptions, MAX_MS } from '../core/options/options.ts'
import {
  checkFunction,
  checkInteger,
  checkObject,
  checkOptionalBoolean,
  checkString,
  parseDuration,
} from '../core/options/validation.ts'
import { cronTicks, intervalTicks, type Ticks } from './ticks.ts'

/** Ticks from a cron expression. */
export interface CronTiming {
  /** Five fields, six with seconds first, or a name such as `@daily`. */
  readonly cron: string
  /** An IANA time zone. The default is UTC, not the local zone, so that all machines agree. */
  readonly timezone?: string | undefined
  readonly everyMs?: undefined
}

/** Ticks at a fixed interval. */
export interface IntervalTiming {
  /** Ticks are the multiples of this since the Unix epoch, whenever a process starts. */
  readonly everyMs: number
  readonly cron?: undefined
  readonly timezone?: undefined
}

/** What identifies and limits one attempt of a scheduled job. */
export interface JobContext {
  /** The scheduled time. It is the same for every attempt, so it can be an idempotency key. */
  readonly tick: Date
  /** 1 for the first attempt at this tick. */
  readonly attempt: number
  /** Aborts if the lease is lost or the Holdfast closes. The job must then stop. */
  readonly signal: AbortSignal
  /** The fencing token of this attempt. */
  readonly fence: number
}

/** The argument of a scheduled job. */
export interface JobRunContext extends JobContext {
  /** The lease of the job's mutex, for `guard` and `renew`. Do not release it. */
  readonly lease: Lease
}

/** The second argument of `onError`. `tick` and `attempt` are absent for errors outside a run. */
export interface JobErrorContext {
  readonly name: string
  readonly tick?: Date
  readonly attempt?: number
}

/** Options of `schedule`, given in the same object as the timing. */
export interface ScheduleOptions
  extends Pick<LeaseOptions, 'ttlMs' | 'maxHoldMs' | 'lockDelayMs' | 'label'> {
  /** Further attempts at a tick whose run failed or was killed, 0 to 1000. Default: 0. */
  readonly retries?: number | undefined
  /** The minimum wait before a retry, 0 to 2147483647. Default: 1000. */
  readonly retryDelayMs?: number | undefined
  /**
   * Runs the latest tick that passed while no process was up, or while the previous run was still
   * in progress. Default: `false`.
   */
  readonly catchUp?: boolean | undefined
  /**
   * Receives each failure of a run in this process, and the first engine error of an outage. The
   * schedule continues. Without it, they go to the `error` event, or else to a process warning.
   */
  readonly onError?: ((error: unknown, context: JobErrorContext) => unknown) | undefined
}

export interface ScheduleSettings extends Pick<ScheduleOptions, 'onError'> {
  readonly ticks: Ticks
  readonly retries: number
  readonly retryDelayMs: number
  readonly catchUp: boolean
}

export const SCHEDULE_OPTIONS: OptionNames = optionNames<CronTiming & ScheduleOptions>('schedule', {
  cron: true,
  timezone: true,
  everyMs: true,
  retries: true,
  retryDelayMs: true,
  catchUp: true,
  onError: true,
  ttlMs: true,
  maxHoldMs: true,
  lockDelayMs: true,
  label: true,
})

export function scheduleSettings(
  options: (CronTiming | IntervalTiming) & ScheduleOptions,
): ScheduleSettings {
  checkObject('options', options)
  const { retries = 0, catchUp = false, onError } = options
  checkInteger('retries', retries, 0, 1000)
  checkOptionalBoolean('catchUp', catchUp)
  if (onError !== undefined) checkFunction('onError', onError)
  const retryDelayMs = parseDuration('retryDelayMs', options.retryDelayMs ?? 1000, 0, MAX_MS)
  return { ticks: parseTiming(options), retries, retryDelayMs, catchUp, onError }
}

function parseTiming({ cron, timezone, everyMs }: CronTiming | IntervalTiming): Ticks {
  if ((cron === undefined) === (everyMs === undefined)) {
    throw new TypeError('options must have either cron or everyMs.')
  }
  if (cron === undefined) {
    if (timezone !== undefined) throw new TypeError('timezone applies only to cron, not everyMs.')
    return intervalTicks(parseDuration('everyMs', everyMs, 1, MAX_KEEP_MS))
  }
  checkString('cron', cron)
  if (timezone !== undefined) checkString('timezone', timezone)
  return cronTicks(cron, timezone ?? 'UTC')
}
