/** How the record of a row is switched off, and on again. */
import { isPaused } from '../../core/jobs/controls.ts'
import { type History, MANUAL_TIMING, offOf, timingOf } from '../../core/jobs/history.ts'
import { runsToRetry, withoutCancelled } from '../../core/jobs/owed.ts'
import { moveCursor, skipUntil, unskipAfter } from '../planning/cursor.ts'
import { isSameTiming, type Ticks, ticksOf } from '../timing/ticks.ts'
import type { RowView } from './listed-row.ts'

/**
 * Skips the ticks up to `listedAt` as `paused`. The cursor and any retries stay, so that nothing is
 * lost if this process's query is wrong and another process undoes the change.
 */
export function switchOff(history: History, row: RowView, listedAt: number): History {
  const { family, graceMs, ticks } = row.settings
  const off = offOf(history) ?? { since: row.absence.from, timing: timingOf(history) }
  const { skipped } = skipUntil(history, storedTicks(history, ticks), listedAt, 'paused')
  const fields = { family, graceMs, listedAt, off }
  return { ...history, schedule: MANUAL_TIMING, nextTick: null, skipped, row: fields }
}

/**
 * Whether another process has switched the row off, although this one has listed it throughout that
 * time. Their queries then differ. An absence shorter than `refreshMs` does not show that, because
 * the tenant may have switched the row off and on between two lists of this process.
 */
export function isOffByMistake(history: History, row: RowView): boolean {
  const off = offOf(history)
  if (off === undefined || history.row === undefined) return false
  const absentMs = history.row.listedAt - off.since
  return row.listedWithoutGapSince < off.since && absentMs >= row.settings.refreshMs
}

/** The time up to which a returning row gives up its work, if it has to give up any. */
export function endOfAbsence(
  history: History,
  row: RowView,
  decidedAt: number,
): number | undefined {
  const off = offOf(history)
  if (off === undefined) {
    return hasUnrecordedAbsence(history, row, decidedAt) ? row.absence.until : undefined
  }
  if (isOffByMistake(history, row)) return undefined
  // Suppose that this process was down, or its `list` failed, while the row was off. It lists the row
  // again at 09:02, and cannot tell whether the tenant wanted the tick of 09:00.
  const hasMissedAbsence = row.absence.until < off.since
  return Math.max(decidedAt, hasMissedAbsence ? row.listedWithoutGapSince : row.absence.until)
}

/**
 * Whether the record has stayed on through an absence, because no process was up when it began, or a
 * long run held the mutex. If a tenant deletes its row at 08:00, and adds it again at 10:00, the tick
 * of 09:00 must still not run.
 */
function hasUnrecordedAbsence(history: History, row: RowView, decidedAt: number): boolean {
  const { from, until, phase, isExplicit = false } = row.absence
  if (phase === 'missing') return false
  // A mistyped timing was corrected to what it had been, so the open tick is left to `catchUp`.
  if (phase === 'invalid' && isSameTiming(timingOf(history), row.settings.ticks.timing))
    return false
  // A later decision or run shows that the absence was handled, or that another process had the row.
  if (decidedAt >= from) return false
  const [last, previous] = history.runs
  if (last === undefined || last.startedAt < from) return true
  // A run that was already due can start from an earlier list, and then hold the mutex.
  // A row that was only missing keeps its work, because another query may have had it.
  const idleAt = previous ? previous.startedAt + (previous.durationMs ?? 0) : 0
  const listedAfter = Math.max(last.requestedAt ?? last.tick, idleAt)
  return isExplicit && last.startedAt <= until && listedAfter < from
}

/** Restores the earlier timing, and gives up all retries, and the ticks and requests up to `offUntil`. */
export function switchOn(history: History, row: RowView, offUntil: number | undefined): History {
  const off = offOf(history)
  if (!off && offUntil === undefined) return history
  const ticks = storedTicks(history, row.settings.ticks)
  const open = { ...unskipAfter(history, history.cursor, 'paused'), schedule: ticks.timing }
  const restored = off ? moveCursor(open, ticks, history.cursor) : history
  if (offUntil === undefined) return restored
  // If no process saw the row go, a wrong query may have hidden it, so its job stays overdue.
  // A paused job is exempt, because it may have had earlier pauses that are no longer stored.
  const mayBeHidden = !off && row.absence.phase === 'unlisted' && !isPaused(history.controls)
  const skipped = mayBeHidden
    ? skipHidden(restored, ticks, offUntil)
    : skipUntil(restored, ticks, offUntil, 'paused')
  return cancelUntil(skipped, offUntil)
}

/** Skips the ticks up to `time` as `missed`, apart from those of the job's latest pause. */
function skipHidden(history: History, ticks: Ticks, time: number): History {
  const { pausedAt = time + 1, resumedAt = time } = history.controls ?? {}
  const earlier = skipUntil(history, ticks, Math.min(pausedAt - 1, time), 'missed')
  const paused = skipUntil(earlier, ticks, Math.min(resumedAt, time), 'paused')
  return skipUntil(paused, ticks, time, 'missed')
}

function storedTicks(history: History, own: Ticks): Ticks {
  const timing = offOf(history)?.timing ?? timingOf(history)
  return isSameTiming(timing, own.timing) ? own : (ticksOf(timing) ?? own)
}

/** Has the effect of `cancelPendingRuns` at `time`, so that a waiting `runJob` reports it. */
function cancelUntil(history: History, time: number): History {
  const { controls = { revision: 0, requests: [] }, runs } = history
  const fence = Math.max(0, ...runsToRetry(runs).map((run) => run.fence))
  if (fence === 0 && controls.requests.every(({ requestedAt }) => requestedAt > time))
    return history
  const cancelled = { revision: time, fence }
  return withoutCancelled({ ...history, controls: { ...controls, cancelled } })
}
