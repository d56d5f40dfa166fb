/** The plan of a row. Its numbered rules are those of "The decision table" in docs/internals/scheduler.md. */
import { endsInFuture, type History, offOf, timingOf } from '../../core/jobs/history.ts'
import { knownEndOf } from '../../core/jobs/owed.ts'
import { byDate } from '../planning/definition.ts'
import { define, type LocalState, type Plan, plan, prepare, skipPaused } from '../planning/plan.ts'
import { MAX_POLL_MS } from '../timing/intervals.ts'
import { isSameTiming, NEVER } from '../timing/ticks.ts'
import { isConfirmedSince, type RowView } from './listed-row.ts'
import {
  editedAfter,
  pendingEdit,
  withDoubtfulTick,
  withFirstTick,
  withoutDoubtfulTick,
} from './row-edit.ts'
import { endOfAbsence, isOffByMistake, switchOff, switchOn } from './row-switch.ts'

/** Earlier than every list, so that any list is recent enough. */
const LONG_AGO = 0

export interface RowContext {
  readonly row: RowView
  readonly local: LocalState
  readonly hasSlot: boolean
  /** When the family's latest deferral ended. */
  readonly resumedAt?: number | undefined
}

/** Like `plan`, but the result's `wakeAt` is also the time from which the next step needs a list. */
export function planRow(stored: History | undefined, context: RowContext): Plan {
  const { row, local } = context
  const { state, settings } = row
  // When the list began that decided the record's timing, or that the row is off.
  const decidedAt = unlessFuture(stored?.row?.listedAt ?? LONG_AGO, local)

  // 1. Yield. If process A has stored an edit that B has not listed yet, B must not undo it.
  if (stored && contradicts(stored, row) && !isConfirmedSince(row, decidedAt + 1)) {
    return { history: stored, wakeAt: decidedAt + 1 }
  }

  // 2. Stay off. Not even controls are copied, because `retireJob` would take that for a process
  //    with the job.
  if (
    state.phase === 'off' &&
    stored &&
    offOf(stored) &&
    stored.schedule.disputedAt === undefined
  ) {
    return { history: stored, wakeAt: NEVER }
  }

  // 3. Switch off.
  const prepared = prepare(stored, settings, local)
  if (state.phase === 'off') {
    return { history: switchOff(prepared, row, state.confirmedAt), wakeAt: NEVER }
  }

  // 4. Reopen.
  const reopened = withoutDoubtfulTick(withFirstTick(prepared, row), row)

  // 5. Undo. Without `offUntil`, a row that is switched on gives up no work.
  // 6. Return. With it, the row gives up the work until then.
  const offUntil = endOfAbsence(reopened, row, decidedAt)
  const restored = switchOn(reopened, row, offUntil)

  // 7. Wait for the row. Ticks are decided only up to the latest list, and only if it confirms the row.
  const listed = { ...local, dueBy: Math.min(local.dueBy, state.confirmedAt ?? restored.cursor) }

  // 8. Queue the edit. `byDate` keeps the old timing while a due tick of it has to start first.
  // 9. Apply the edit.
  const appliesAfter = Math.max(editedAfter(restored, row), offUntil ?? decidedAt)
  const rule = byDate(appliesAfter)
  const { history: defined, ticks } = define(restored, settings, listed, rule)
  const edited = withDoubtfulTick(restored, defined, row, decidedAt)

  // 10. Plan.
  const planned = plan(edited, settings, listed, rule)

  // 11. Hold back. The ticks of a pause are still skipped, because a second pause would replace it.
  const next = holdBack(planned, skipPaused(edited, { ticks, local: listed }), context)

  // 12. Postpone the undo. Suppose that a deployment narrows the query, and a new process switches
  //     the row off. If an old process undid that and then exited, no process would have the row,
  //     and its job would become overdue.
  const undoAt = decidedAt + settings.graceMs
  if (stored && isOffByMistake(stored, row) && local.nowMs < undoAt) {
    const isIdle = !next.start && isEqual(next.history, restored) && !lacksEndOfRun(stored, local)
    if (isIdle) return { history: stored, wakeAt: Math.min(next.wakeAt, undoAt) }
  }

  // 13. Stamp. Rule 1 of later plans needs the list that has decided the timing.
  const stamped = { ...next, history: stamp(stored, next.history, row, appliesAfter) }

  // 14. Renew the retries. A tick that has waited too would hide the failure of a rerun at once.
  return withNewRetries(stamped, context)
}

/** Whether the record and the row disagree about the timing, or about being off. */
function contradicts(stored: History, { state, settings }: RowView): boolean {
  if (state.phase === 'off') return !offOf(stored)
  return !isSameTiming(timingOf(stored), settings.ticks.timing)
}

/** A time in the future was stored before the engine's clock was set back, so no list waits for it. */
function unlessFuture(time: number, { nowMs }: LocalState): number {
  return time > nowMs + MAX_POLL_MS ? LONG_AGO : time
}

/**
 * A run needs a slot, and a list that began after it was due and the previous run had ended.
 *
 * An edit is stored even without them. Suppose that a tenant moves its row to 09:00, the slots are
 * busy until 09:10, and another process starts at 09:05. If that one were the first to store the
 * edit, it would apply it from 09:05, and the tick would not run.
 */
function holdBack(next: Plan, waiting: History, { row, local, hasSlot }: RowContext): Plan {
  const { start, wakeAt } = next
  if (start === undefined) return next
  // The plan of a retry gives the end of its delay as `wakeAt`.
  const dueAt = start.requestedAt ?? (start.attempt > 1 ? wakeAt : start.tick)
  const readyAt = Math.max(unlessFuture(dueAt, local), unlessFuture(idleSince(waiting), local))
  return hasSlot && isConfirmedSince(row, readyAt) ? next : { history: waiting, wakeAt: readyAt }
}

/** Two series of attempts are the limit, or repeated reruns could hold back every later tick. */
function withNewRetries(next: Plan, { row, resumedAt = LONG_AGO }: RowContext): Plan {
  const { start } = next
  // The time of a request is rounded up to an odd number.
  if (start?.requestedAt === undefined || start.requestedAt > resumedAt + 1) return next
  const { retries } = row.settings
  const renewed = retries + Math.min(start.attempt - 1, retries + 1)
  return { ...next, start: { ...start, retries: Math.max(renewed, start.retries ?? 0) } }
}

/** A job can change its own row, such as a cursor in it, until the last millisecond of its run. */
function idleSince(history: History): number {
  const [last] = history.runs
  if (last === undefined) return LONG_AGO
  // A killed run had already ended when it was found.
  return knownEndOf(history, last) + (last.durationMs === undefined ? 0 : 1)
}

/**
 * Until the end of a killed run is stored, each plan takes the present for that end, so no list
 * would ever be later than it, and the next run would never start.
 */
function lacksEndOfRun({ runs: [last] }: History, { nowMs }: LocalState): boolean {
  return last !== undefined && (last.outcome === 'running' || endsInFuture(last, nowMs))
}

function stamp(
  stored: History | undefined,
  next: History,
  { state, settings }: RowView,
  appliesAfter: number,
): History {
  const { family, graceMs, ticks } = settings
  const { confirmedAt = LONG_AGO } = state
  const edit = pendingEdit(next, ticks, appliesAfter, confirmedAt)
  // Another `graceMs` alone causes no write, or old and new processes would undo each other's.
  if (stored?.row && isEqual(next, stored) && isEqual(edit, stored.row.edit)) return stored
  const kept = stored && isSameTiming(timingOf(stored), timingOf(next)) ? stored.row : undefined
  // Rule 9 applies no timing before `listedAt`, so a waiting edit would lose ticks to a later time.
  const listedAt = kept?.listedAt ?? edit?.since ?? confirmedAt
  return { ...next, row: { family, graceMs, listedAt, ...(edit && { edit }) } }
}

/** Compares by value. It goes field by field, because a plan leaves most fields untouched. */
function isEqual<T extends object>(a: T | undefined, b: T | undefined): boolean {
  if (a === b) return true
  const keys = Object.keys({ ...a, ...b }) as (keyof T)[]
  return keys.every(
    (key) => a?.[key] === b?.[key] || JSON.stringify(a?.[key]) === JSON.stringify(b?.[key]),
  )
}
