import { type History, hasFailed, type JobRun, markInterrupted } from '../core/jobs/history.ts'
import type { ScheduleSettings } from './options.ts'
import { latestTick, type Ticks } from './ticks.ts'

/** The longest time between two checks of a process that finds the job running elsewhere. */
export const MAX_POLL_MS = 1000

/** How long other processes get to start a retry before the process that failed does. */
const HEAD_START_MS = 500

/** A cursor this far in the future was written while the engine's clock was wrong. */
const MAX_CLOCK_STEP_MS = 3_600_000

/** What a process knows apart from the record. Times are on the engine's clock. */
export interface LocalState {
  readonly nowMs: number
  /** When this process called `schedule`. */
  readonly scheduledAt: number
  /** Its latest run. The outcome is `running` if the job was never started. */
  readonly ownRun: JobRun | undefined
}

export interface Plan {
  /** The same object as before if nothing has to be stored. */
  readonly history: History
  /** The attempt to run now. */
  readonly start?: Pick<JobRun, 'tick' | 'attempt'>
  /** When to plan again. */
  readonly wakeAt: number
}

/** Decides the next step, assuming that this process holds the job's mutex. */
export function plan(
  stored: History | undefined,
  settings: ScheduleSettings,
  local: LocalState,
): Plan {
  const { nowMs, ownRun } = local
  const registered = register(stored, settings.ticks, local)
  if (ownRun?.outcome === 'running' && registered.runs[0]?.identity === ownRun.identity) {
    // The start was recorded, but the reply or the lease was lost. That does not use an attempt.
    const history = { ...registered, runs: registered.runs.slice(1) }
    return { history, start: ownRun, wakeAt: nowMs }
  }
  const history = settleRuns(registered, local)
  return planRetry(history, settings, local) ?? planTick(history, settings, local)
}

/** A new or changed schedule has no missed ticks from before this process started. */
function register(history: History | undefined, ticks: Ticks, local: LocalState): History {
  if (history !== undefined && history.cursor > local.nowMs + MAX_CLOCK_STEP_MS) {
    return { ...history, ...position(ticks, local.nowMs) }
  }
  if (history && JSON.stringify(history.schedule) === JSON.stringify(ticks.timing)) return history
  const cursor = Math.max(history?.cursor ?? 0, local.scheduledAt)
  return { revision: 0, runs: [], skipped: [], ...history, ...position(ticks, cursor) }
}

function position(ticks: Ticks, cursor: number): Pick<History, 'schedule' | 'cursor' | 'nextTick'> {
  const next = ticks.after(cursor)
  return { schedule: ticks.timing, cursor, nextTick: Number.isFinite(next) ? next : null }
}

/** Adds an outcome that this process could not store, and ends a run that has no lease. */
function settleRuns(history: History, { nowMs, ownRun }: LocalState): History {
  let { runs } = history
  // Only the latest attempt at a tick is corrected, so that no tick succeeds twice.
  const latest = runs.find(({ tick }) => tick === ownRun?.tick)
  const isOwn = ownRun?.durationMs !== undefined && latest?.identity === ownRun.identity
  if (isOwn && latest.durationMs === undefined) {
    runs = runs.map((run) => (run === latest ? ownRun : run))
  }
  if (runs[0]?.outcome === 'running') {
    return { ...history, runs: markInterrupted(runs), interruptedAt: nowMs }
  }
  return runs === history.runs ? history : { ...history, runs }
}

function planRetry(
  history: History,
  { retries, retryDelayMs }: ScheduleSettings,
  { nowMs, ownRun }: LocalState,
): Plan | undefined {
  const [last] = history.runs
  if (last?.tick !== history.cursor || !hasFailed(last) || last.attempt > retries) return undefined
  const isOwn = last.identity === ownRun?.identity
  const delayMs = isOwn ? Math.max(retryDelayMs, MAX_POLL_MS) + HEAD_START_MS : retryDelayMs
  // The delay after an interruption also lets its process report that the job did finish.
  const failedAt = last.durationMs === undefined ? (history.interruptedAt ?? 0) : endOf(last)
  const wakeAt = failedAt + delayMs
  if (nowMs < wakeAt) return { history, wakeAt }
  return { history, wakeAt, start: { tick: last.tick, attempt: last.attempt + 1 } }
}

function planTick(
  history: History,
  { ticks, catchUp }: ScheduleSettings,
  { nowMs, scheduledAt }: LocalState,
): Plan {
  const first = history.nextTick ?? Number.POSITIVE_INFINITY
  if (first > nowMs) return { history, wakeAt: first }
  const tick = latestTick(ticks, first, nowMs)
  const wakeAt = ticks.after(tick)
  const advance = (skippedUntil: number): History => {
    const moved = { ...history, ...position(ticks, tick) }
    if (skippedUntil < first) return moved
    const range = { from: first, to: latestTick(ticks, first, skippedUntil) }
    return { ...moved, skipped: [range, ...history.skipped] }
  }
  // It ran before the engine's clock was set back.
  if (history.runs.some((run) => run.tick === tick)) return { history: advance(tick - 1), wakeAt }
  if (!catchUp) {
    const [last] = history.runs
    if (last && last.startedAt < tick && tick < endOf(last))
      return { history: advance(tick), wakeAt }
    // Not recorded as skipped yet, because a process that was up at the time may still run it.
    if (tick <= scheduledAt) return { history, wakeAt }
  }
  return { history: advance(tick - 1), wakeAt, start: { tick, attempt: 1 } }
}

function endOf({ startedAt, durationMs = 0 }: JobRun): number {
  return startedAt + durationMs
}
