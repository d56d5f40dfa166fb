/** From when the edit of a row applies, if processes have listed it at different times. */
import {
  type History,
  type SkippedTicks,
  type StoredRow,
  timingOf,
} from '../../core/jobs/history.ts'
import { isCovered } from '../../core/jobs/owed.ts'
import { dueTick, moveCursor } from '../planning/cursor.ts'
import { isSameTiming, type Ticks } from '../timing/ticks.ts'
import type { RowView } from './listed-row.ts'

/**
 * The edit to store while it waits for a tick of the old timing. A process whose list is from before
 * the edit still has the old timing, so only a later list replaces or withdraws one.
 */
export function pendingEdit(
  history: History,
  { timing }: Ticks,
  since: number,
  listedAt: number,
): StoredRow['edit'] {
  const known = history.row?.edit
  const inForce = timingOf(history)
  const isPending = known !== undefined && !isSameTiming(known.timing, inForce)
  if (isPending && (isSameTiming(known.timing, timing) || listedAt <= known.listedAt)) return known
  return isSameTiming(inForce, timing) ? undefined : { since, listedAt, timing }
}

/** Another process may have listed the edit before this one started, and stored its time. */
export function editedAfter(history: History, { settings, timingAppliesAfter }: RowView): number {
  const edit = history.row?.edit
  const isStored = edit !== undefined && isSameTiming(edit.timing, settings.ticks.timing)
  return isStored ? Math.min(edit.since, timingAppliesAfter) : timingAppliesAfter
}

/**
 * Skips a tick that may be from before the edit. For example:
 *
 * A row was moved to 09:00 while no process was up, and this one starts at 09:02. The edit may be
 * from 08:59 or from 09:01, so the tick is skipped as `changed`. It neither runs nor becomes overdue.
 */
export function withDoubtfulTick(
  before: History,
  after: History,
  row: RowView,
  decidedAt: number,
): History {
  if (!row.isTimingFromFirstList || isSameTiming(timingOf(before), timingOf(after))) return after
  const own = row.settings.ticks
  const since = Math.max(decidedAt, before.cursor)
  const tick = dueTick(moveCursor(after, own, since), own, after.cursor)
  if (tick === undefined || isCovered(after, tick)) return after
  if (after.skipped.some(({ from, to }) => from <= tick && tick <= to)) return after
  const range = { from: tick, to: tick, reason: 'changed' } as const
  return { ...after, skipped: [range, ...after.skipped].sort((a, b) => b.from - a.from) }
}

/**
 * Withdraws such a skip if this process knows more. For example:
 *
 * A row is moved to 09:00 at 08:59:50. Process B starts at 09:00:05, is the first to list the edit,
 * and stores the tick as doubtful. This process was up, and applies the edit from its own list of
 * 08:59:40, so it makes the tick due again. Otherwise a deployment would cost the tenant that run.
 */
export function withoutDoubtfulTick(history: History, row: RowView): History {
  const own = row.settings.ticks
  const since = timingKnownSince(row)
  const { cursor, skipped } = history
  const isDoubtful = ({ from, to, reason }: SkippedTicks): boolean =>
    reason === 'changed' && from === to && since < to && to <= cursor
  const range = skipped.find(isDoubtful)
  if (range === undefined || !isSameTiming(timingOf(history), own.timing)) return history
  // After a run since that edit, the skip is from another one, which this process has not seen.
  if (isCovered(history, since + 1)) return history
  const reopened = moveCursor(history, own, range.to - 1)
  // Otherwise it is a tick of the old timing, or a later one has been decided.
  if (dueTick(reopened, own, cursor) !== range.to) return history
  return { ...reopened, skipped: skipped.filter((each) => each !== range) }
}

/**
 * Reopens the first tick of a row that another process has registered late. For example:
 *
 * This process lists a new row at 08:59, but a recovery pause keeps it from registering the job.
 * Process B starts at 09:01, and registers it with its own start as the cursor. That would hide the
 * tick of 09:00, so this process moves the cursor back.
 */
export function withFirstTick(history: History, row: RowView): History {
  const own = row.settings.ticks
  const { createdAt, cursor, runs, skipped } = history
  const hasDecidedTick = skipped.length > 0 || runs.some(({ manual }) => !manual)
  const isAsRegistered = createdAt != null && cursor <= createdAt && !hasDecidedTick
  if (!isAsRegistered || cursor < row.listedWithoutGapSince) return history
  if (!isSameTiming(timingOf(history), own.timing)) return history
  const since = timingKnownSince(row)
  return own.after(since) <= cursor ? moveCursor(history, own, since) : history
}

/** This process may reopen the ticks of its timing after this time. */
function timingKnownSince(row: RowView): number {
  // It has seen no edit, but the tenant may have made and undone one while its lists failed.
  if (row.isTimingFromFirstList) return row.listedWithoutGapSince
  return Math.max(row.timingAppliesAfter, row.absence.until)
}
