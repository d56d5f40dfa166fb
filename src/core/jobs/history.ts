import type { Lease } from '../lease/lease.ts'
import { MAX_KEEP_MS, readRecord, writeRecord } from '../lease/records.ts'
import type { Runtime } from '../lease/runtime.ts'
import { formatValue } from '../options/validation.ts'

/** `interrupted` means that the process died or lost its lease before it recorded an outcome. */
export type JobOutcome = 'running' | 'succeeded' | 'failed' | 'interrupted'

/** One attempt at one tick. Times are Unix milliseconds on the engine's clock. */
export interface JobRun {
  /** The scheduled time. For `oncePer` and `--once-per`, the start of the first attempt. */
  readonly tick: number
  /** 1 for the first attempt at this tick. */
  readonly attempt: number
  readonly host: string
  readonly pid: number
  /** The identity of the run's lease. */
  readonly identity: string
  readonly fence: number
  readonly startedAt: number
  /** Absent while the job is running, or if its process never recorded the end. */
  readonly durationMs?: number
  readonly outcome: JobOutcome
  /** The first 200 characters of the error message, or the exit code of a command. */
  readonly error?: string
  /** For `schedule`: the `retries` option of the process that started this attempt. */
  readonly retries?: number
  /** For `oncePer` and `--once-per`: the period. */
  readonly oncePerMs?: number
}

/** A range of consecutive ticks that did not run, inclusive, in Unix milliseconds. */
export interface SkippedTicks {
  readonly from: number
  readonly to: number
  /**
   * `missed`: no process started them in time. `overlap`: an earlier run was in progress.
   * `changed`: another timing replaced theirs. `once-per`: `oncePer` ran the job instead. Absent if
   * the process that recorded them did not store reasons.
   */
  readonly reason?: 'missed' | 'overlap' | 'changed' | 'once-per'
}

/** When a job runs: the timing given to `schedule`, or the period of `oncePer` or `--once-per`. */
export type JobTiming =
  | { readonly cron: string; readonly timezone: string }
  | { readonly everyMs: number }
  | { readonly oncePerMs: number }

/** The stored record of a job, as JSON. Later versions may only add fields. */
export interface History {
  /** Orders copies of the record, even across data loss. */
  readonly revision: number
  /**
   * The timing in force. `disputedAt` is inside it, because every version replaces a `schedule`
   * that is not exactly its own, and so confirms that a process still has this timing.
   */
  readonly schedule: JobTiming & { readonly disputedAt?: number }
  /** Every tick up to this time has been started or skipped. */
  readonly cursor: number
  readonly nextTick: number | null
  /** A tick that was claimed but not started. Even a process that started later may run it. */
  readonly handedBack?: number
  /** When a run was last found to be interrupted. */
  readonly interruptedAt?: number
  readonly runs: readonly JobRun[]
  readonly skipped: readonly SkippedTicks[]
}

export interface HistorySnapshot {
  readonly history: History | undefined
  /** Set if `forgetJob` has just deleted the history: the revision of that deletion. */
  readonly forgotten?: number
  /** The engine's wall-clock time. */
  readonly nowMs: number
}

/** How a run ended. */
export interface RunResult {
  readonly outcome: Exclude<JobOutcome, 'running'>
  readonly error?: unknown
}

const MAX_ENTRIES = 20
const MAX_ERROR_LENGTH = 200
const DAY_MS = 86_400_000

/** Long enough for every running schedule to read the record. */
const TOMBSTONE_MS = 300_000

/** The credentials of a URL. In a web address, an `@` after the host belongs to the path. */
const CREDENTIALS = /(?<!\bhttps?(?=:\/\/[\w.-]+(?::\d+)?[/?#])):\/\/\S*@/g

export async function readHistory(runtime: Runtime, name: string): Promise<HistorySnapshot> {
  const { value, nowMs } = await readRecord(runtime, 'job', name)
  return { history: undefined, ...parseRecord(value), nowMs }
}

/** A damaged record counts as missing, so that it cannot stop the job for good. */
function parseRecord(text: string | null): Partial<HistorySnapshot> {
  try {
    const record = JSON.parse(text ?? '{}') as History & { forgotten?: number }
    if (record.forgotten !== undefined) return { forgotten: record.forgotten }
    if (!Number.isFinite(record.cursor) || !Array.isArray(record.runs)) return {}
    // An earlier release can restore its timing, whose ticks a change had skipped in advance.
    const isSkipped = ({ from, to, reason }: SkippedTicks): boolean =>
      reason !== 'changed' || !record.runs.some(({ tick }) => from <= tick && tick <= to)
    return { history: { ...record, skipped: record.skipped.filter(isSkipped) } }
  } catch {
    return {}
  }
}

export function timingOf({ schedule }: History): JobTiming {
  const { disputedAt: _, ...timing } = schedule
  return timing
}

export function nextRevision({ revision }: History, nowMs: number): number {
  return Math.max(revision + 1, nowMs)
}

/** Leaves a tombstone, or running schedules would restore the history as after data loss. */
export async function deleteHistory(runtime: Runtime, lease: Lease): Promise<boolean> {
  const { history, nowMs } = await readHistory(runtime, lease.name)
  if (history === undefined) return false
  const value = JSON.stringify({ forgotten: nextRevision(history, nowMs) })
  return await writeRecord(runtime, lease, { kind: 'job', value, keepMs: TOMBSTONE_MS })
}

/** Resolves to what was stored, or to `undefined` if the engine no longer has the lease. */
export async function writeHistory(
  runtime: Runtime,
  lease: Lease,
  history: History,
  nowMs: number,
): Promise<History | undefined> {
  const stored = {
    ...history,
    revision: nextRevision(history, nowMs),
    runs: history.runs.slice(0, MAX_ENTRIES),
    skipped: history.skipped.slice(0, MAX_ENTRIES),
  }
  const keepMs = Math.min(retentionMs(history, nowMs), MAX_KEEP_MS)
  const record = { kind: 'job', value: JSON.stringify(stored), keepMs } as const
  return (await writeRecord(runtime, lease, record)) ? stored : undefined
}

/** `oncePer` keeps less, because applications also call it with one name per user. */
function retentionMs({ schedule, nextTick }: History, nowMs: number): number {
  if ('oncePerMs' in schedule) return Math.max(DAY_MS, 10 * schedule.oncePerMs)
  return Math.max(0, (nextTick ?? nowMs) - nowMs) + 90 * DAY_MS
}

/** For a caller that knows that the lease of an unfinished run has ended. */
export function markInterrupted(runs: readonly JobRun[]): JobRun[] {
  return runs.map((run) => (run.outcome === 'running' ? { ...run, outcome: 'interrupted' } : run))
}

/** Undoes the claim of the latest run, whose job was never called. It does not use an attempt. */
export function handBack(history: History): History {
  const [{ tick, attempt }, ...runs] = history.runs as [JobRun, ...JobRun[]]
  if (attempt > 1) return { ...history, runs }
  return { ...history, runs, cursor: tick - 1, nextTick: tick, handedBack: tick }
}

/** `oncePer` has no tick times, so its run counts for a tick less than half a period away. */
export function isSameTick(a: number, b: number, periodMs: number): boolean {
  return Math.abs(a - b) < periodMs / 2
}

export function hasFailed(run: JobRun | undefined): boolean {
  return run?.outcome === 'failed' || run?.outcome === 'interrupted'
}

export function startRun(
  { host, pid }: Runtime,
  { identity, fence }: Lease,
  attempt: Pick<JobRun, 'tick' | 'attempt' | 'retries' | 'oncePerMs'>,
  startedAt: number,
): JobRun {
  return { ...attempt, host, pid, identity, fence, startedAt, outcome: 'running' }
}

/** A job that returns after losing its lease may have stopped early, so it has not succeeded. */
export function resultOf({ signal }: Lease, failure?: { readonly error: unknown }): RunResult {
  if (signal.aborted) return { outcome: 'interrupted', error: signal.reason }
  return failure === undefined ? { outcome: 'succeeded' } : { outcome: 'failed', ...failure }
}

export function endRun(run: JobRun, { outcome, error }: RunResult, durationMs: number): JobRun {
  const ended = { ...run, outcome, durationMs: Math.round(durationMs) }
  return error === undefined ? ended : { ...ended, error: summarizeError(error) }
}

/** A short message for the history, without the credentials of any URL in it. */
export function summarizeError(error: unknown): string {
  const message: unknown = (error as Partial<Error> | null)?.message ?? error
  const text = typeof message === 'string' ? message : formatValue(message)
  return text.replace(CREDENTIALS, '://…@').slice(0, MAX_ERROR_LENGTH)
}
