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

/** The edit that waits for a tick of the old timing. Only a later list replaces or withdraws one. */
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
export function editedAt(history: History, own: Ticks, changedAt: number): number {
  const edit = history.row?.edit
  return edit && isSameTiming(edit.timing, own.timing) ? Math.min(edit.since, changedAt) : changedAt
}

/**
 * A row was moved to 09:00 while no process was up, and this one starts at 09:02. The edit may be
 * from 08:59 or from 09:01, so the tick is listed as `changed`. It neither runs nor becomes overdue.
 */
export function withDoubtfulTick(
  before: History,
  after: History,
  own: Ticks,
  decidedAt: number,
): History {
  if (isSameTiming(timingOf(before), timingOf(after))) return after
  const since = Math.max(decidedAt, before.cursor)
  const tick = dueTick(moveCursor(after, own, since), own, after.cursor)
  if (tick === undefined || isCovered(after, tick)) return after
  if (after.skipped.some(({ from, to }) => from <= tick && tick <= to)) return after
  const range = { from: tick, to: tick, reason: 'changed' } as const
  return { ...after, skipped: [range, ...after.skipped].sort((a, b) => b.from - a.from) }
}

/**
 * A starting process has stored the edit first, or again after a failover, and listed its tick as
 * doubtful. If this process was up for that tick, and applies the edit from `since`, it is due again.
 */
export function withoutDoubtfulTick(history: History, own: Ticks, since: number): History {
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
 * This process listed a new row at `seenAt`, but a recovery pause kept it from registering the job.
 * A process that started after the row's first tick has then done so, with its start as the cursor.
 */
export function withFirstTick(
  history: History,
  own: Ticks,
  since: number,
  seenAt: number,
): History {
  const { createdAt, cursor, runs, skipped } = history
  const isAsRegistered =
    createdAt != null && cursor <= createdAt && runs.length + skipped.length === 0
  if (!isAsRegistered || cursor < seenAt || !isSameTiming(timingOf(history), own.timing))
    return history
  return own.after(since) <= cursor ? moveCursor(history, own, since) : history
}
