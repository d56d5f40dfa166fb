import {
  type History,
  hasFailed,
  isSameTick,
  type JobRun,
  markInterrupted,
} from '../core/jobs/history.ts'
import { dueTick, endOf, moveCursor, skipUntil } from './cursor.ts'
import { type ProcessState, resolveDefinition } from './definition.ts'
import { MAX_POLL_MS } from './intervals.ts'
import type { ScheduleSettings } from './options.ts'
import type { Ticks } from './ticks.ts'

/** How long other processes get to start a retry before the process that failed does. */
const HEAD_START_MS = 500

export interface LocalState extends ProcessState {
  /** The identity of the latest run that this process claimed. */
  readonly ownIdentity: string | undefined
}

export interface Plan {
  /** The same object as before if nothing has to be stored. */
  readonly history: History
  /** The attempt to claim now. */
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
  const { ticks: own, catchUp } = settings
  const current = stored
    ? settle(upgrade(stored, settings), local.nowMs)
    : register(own, local.scheduledAt)
  const wouldRun = (tick: number, { handedBack }: History): boolean =>
    catchUp || tick > local.scheduledAt || tick === handedBack
  const { history, ticks, wakeAt } = resolveDefinition(current, own, local, wouldRun)
  const next =
    planRetry(history, settings, local) ?? planTick(history, ticks, local.nowMs, catchUp, wouldRun)
  return { ...next, wakeAt: Math.min(next.wakeAt, wakeAt) }
}

/** A new schedule has no missed ticks. */
function register(ticks: Ticks, cursor: number): History {
  const empty = { revision: 0, cursor, nextTick: null, runs: [], skipped: [] }
  return moveCursor({ ...empty, schedule: ticks.timing }, ticks, cursor)
}

/** Completes what a process of an earlier release has written. */
function upgrade(history: History, { retries }: ScheduleSettings): History {
  const { schedule, cursor, runs } = history
  const [last, ...earlier] = runs
  if (last === undefined || (last.retries ?? last.oncePerMs) !== undefined) return history
  const withLast = (fields: Partial<JobRun>): History => ({
    ...history,
    runs: [{ ...last, ...fields }, ...earlier],
  })
  if ('oncePerMs' in schedule) return withLast({ oncePerMs: schedule.oncePerMs })
  if (last.outcome === 'succeeded') return history
  // Such a process gives up a retry by moving the cursor.
  return withLast({ retries: last.tick === cursor ? retries : 0 })
}

/** Ends a run that no longer has the lease. */
function settle(history: History, nowMs: number): History {
  if (history.runs[0]?.outcome !== 'running') return history
  return { ...history, runs: markInterrupted(history.runs), interruptedAt: nowMs }
}

/** A retry depends only on the latest run, so it survives a change of the timing. */
function planRetry(
  history: History,
  { retries, retryDelayMs }: ScheduleSettings,
  { nowMs, ownIdentity }: LocalState,
): Plan | undefined {
  const [last] = history.runs
  if (last?.retries === undefined || !hasFailed(last)) return undefined
  // Raising `retries` must not revive a tick that had already failed for good.
  if (last.attempt > Math.min(retries, last.retries)) return undefined
  const isOwn = last.identity === ownIdentity
  const delayMs = isOwn ? Math.max(retryDelayMs, MAX_POLL_MS) + HEAD_START_MS : retryDelayMs
  // The delay after an interruption also lets its process report that the job did finish.
  const failedAt = last.durationMs === undefined ? (history.interruptedAt ?? 0) : endOf(last)
  const wakeAt = failedAt + delayMs
  if (nowMs < wakeAt) return { history, wakeAt }
  return { history, wakeAt, start: { tick: last.tick, attempt: last.attempt + 1 } }
}

/** Of the ticks that are due, only the latest can run. */
function planTick(
  history: History,
  ticks: Ticks,
  nowMs: number,
  catchUp: boolean,
  wouldRun: (tick: number, history: History) => boolean,
): Plan {
  const tick = dueTick(history, ticks, nowMs)
  if (tick === undefined) return { history, wakeAt: history.nextTick ?? Number.POSITIVE_INFINITY }
  const wakeAt = ticks.after(tick)
  const [last] = history.runs
  const busyUntil = last && last.startedAt < tick ? endOf(last) - 1 : Number.NEGATIVE_INFINITY
  const overlapped = skipUntil(
    history,
    ticks,
    Math.min(busyUntil, tick - (catchUp ? 1 : 0)),
    'overlap',
  )
  if (overlapped.cursor >= tick) return { history: overlapped, wakeAt }
  const alone = skipUntil(overlapped, ticks, tick - 1, 'missed')
  if (last?.oncePerMs !== undefined && isSameTick(last.tick, tick, last.oncePerMs)) {
    return { history: skipUntil(alone, ticks, tick, 'once-per'), wakeAt }
  }
  const passed = moveCursor(alone, ticks, tick)
  // It ran before the engine's clock was set back.
  if (history.runs.some((run) => run.tick === tick)) return { history: passed, wakeAt }
  // Not recorded as skipped yet, because a process that was up at the time may still run it.
  if (!wouldRun(tick, history)) return { history, wakeAt }
  return { history: passed, wakeAt, start: { tick, attempt: 1 } }
}
