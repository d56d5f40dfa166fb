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
}

/** A range of consecutive ticks that did not run, inclusive, in Unix milliseconds. */
export interface SkippedTicks {
  readonly from: number
  readonly to: number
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
  readonly schedule: JobTiming
  /** Every tick up to this time has been started or skipped. */
  readonly cursor: number
  readonly nextTick: number | null
  /** When a run was last found to be interrupted. */
  readonly interruptedAt?: number
  readonly runs: readonly JobRun[]
  readonly skipped: readonly SkippedTicks[]
}

export interface HistorySnapshot {
  readonly history: History | undefined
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

export async function readHistory(runtime: Runtime, name: string): Promise<HistorySnapshot> {
  const { value, nowMs } = await readRecord(runtime, 'job', name)
  return { history: value === null ? undefined : parseHistory(value), nowMs }
}

/** A damaged record counts as missing, so that it cannot stop the job for good. */
function parseHistory(text: string): History | undefined {
  try {
    const history = JSON.parse(text) as History
    const isValid = Number.isFinite(history.cursor) && Array.isArray(history.runs)
    return isValid ? history : undefined
  } catch {
    return undefined
  }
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
    revision: Math.max(history.revision + 1, nowMs),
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

export function hasFailed(run: JobRun | undefined): boolean {
  return run?.outcome === 'failed' || run?.outcome === 'interrupted'
}

export function startRun(
  { host, pid }: Runtime,
  { identity, fence }: Lease,
  { tick, attempt }: Pick<JobRun, 'tick' | 'attempt'>,
  startedAt: number,
): JobRun {
  return { tick, attempt, host, pid, identity, fence, startedAt, outcome: 'running' }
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
  return text.replace(/:\/\/\S*@/g, '://…@').slice(0, MAX_ERROR_LENGTH)
}
