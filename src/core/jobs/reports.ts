import { inspect } from '../admin/inspection.ts'
import { withoutNamespaced } from '../contract/namespace.ts'
import { MAX_KEEP_MS, recordsOf } from '../lease/records.ts'
import type { Runtime } from '../lease/runtime.ts'
import { optionNames } from '../options/option-names.ts'
import { checkObject, checkString, parseDuration } from '../options/validation.ts'
import {
  type HistorySnapshot,
  hasFailed,
  type JobRun,
  type JobTiming,
  markInterrupted,
  readHistory,
  type SkippedTicks,
  timingOf,
} from './history.ts'

/** Options of `holdfast.jobs`. */
export interface JobsOptions {
  /** Returns only jobs whose names have this prefix. Default: all jobs. */
  readonly prefix?: string | undefined
  /**
   * How late a tick may start before its job is overdue. Default: 60000, or for `oncePer` and
   * `--once-per`, half the period if that is longer.
   */
  readonly graceMs?: number | undefined
}

/** The state of a scheduled job. Times are Unix milliseconds on the engine's clock. */
export interface JobReport {
  readonly name: string
  readonly schedule: JobTiming
  /** Whether the latest run that ended has failed or was interrupted. */
  readonly failed: boolean
  /** Whether `nextTick` is more than `graceMs` in the past. */
  readonly overdue: boolean
  /** The first tick that has not been started or skipped, or `null` if the schedule has ended. */
  readonly nextTick: number | null
  /** When this report was read. */
  readonly checkedAt: number
  /** The last 20 runs, newest first. Empty before the first tick. */
  readonly runs: readonly JobRun[]
  /** The last 20 ranges of ticks that `schedule` did not run, newest first. */
  readonly skipped: readonly SkippedTicks[]
}

const OPTION_NAMES = optionNames<JobsOptions>('jobs', { prefix: true, graceMs: true })
const DEFAULT_GRACE_MS = 60_000
const PAGE_SIZE = 1000
const BATCH_SIZE = 32

export async function listJobs(runtime: Runtime, options: JobsOptions): Promise<JobReport[]> {
  checkObject('options', options)
  runtime.warnUnknownOptions(options, OPTION_NAMES)
  const { prefix = '' } = options
  checkString('prefix', prefix)
  const graceMs =
    options.graceMs === undefined
      ? undefined
      : parseDuration('graceMs', options.graceMs, 0, MAX_KEEP_MS)
  const names = await listNames(runtime, prefix)
  const reports: (JobReport | undefined)[] = []
  for (let offset = 0; offset < names.length; offset += BATCH_SIZE) {
    const batch = names.slice(offset, offset + BATCH_SIZE)
    reports.push(...(await Promise.all(batch.map((name) => readJob(runtime, name, graceMs)))))
  }
  return reports.filter((report) => report !== undefined)
}

async function listNames(runtime: Runtime, prefix: string): Promise<string[]> {
  runtime.assertOpen()
  const records = recordsOf(runtime)
  const names = new Set<string>()
  let cursor: string | undefined
  do {
    const query = { prefix, limit: PAGE_SIZE, ...(cursor === undefined ? {} : { cursor }) }
    const page = await runtime.requests.withRetry(() => records.list('job', query))
    for (const name of withoutNamespaced(page.names)) names.add(name)
    cursor = page.cursor
  } while (cursor !== undefined)
  return [...names].sort()
}

/** Resolves to `undefined` if the job has no history. */
export async function readJob(
  runtime: Runtime,
  name: string,
  graceMs?: number,
): Promise<JobReport | undefined> {
  const { history, nowMs } = await readCheckedHistory(runtime, name)
  if (history === undefined) return undefined
  const { nextTick, runs, skipped } = history
  const schedule = timingOf(history)
  const toleranceMs = 'oncePerMs' in schedule ? schedule.oncePerMs / 2 : 0
  const limitMs = graceMs ?? Math.max(DEFAULT_GRACE_MS, toleranceMs)
  const failed = hasFailed(runs.find(({ outcome }) => outcome !== 'running'))
  const overdue = nextTick !== null && nowMs > nextTick + limitMs
  return { name, schedule, failed, overdue, nextTick, checkedAt: nowMs, runs, skipped }
}

/** A killed process leaves its run as `running`, so that state is checked against the lock. */
async function readCheckedHistory(runtime: Runtime, name: string): Promise<HistorySnapshot> {
  const snapshot = await readHistory(runtime, name)
  const run = snapshot.history?.runs[0]
  if (run?.outcome !== 'running') return snapshot
  const lock = await inspect(runtime, name)
  // During a recovery pause, the holder may still reclaim its lease.
  if (lock?.recovery !== undefined || lock?.holders[0]?.identity === run.identity) return snapshot
  // The run may have ended normally since the first read.
  const { history, nowMs } = await readHistory(runtime, name)
  if (history?.runs[0]?.identity !== run.identity) return { history, nowMs }
  return { history: { ...history, runs: markInterrupted(history.runs) }, nowMs }
}
