/** How the row of a job of `scheduleEach` changes its plan. Times are on the engine's clock. */
import {
  type History,
  MANUAL_TIMING,
  offOf,
  type StoredRow,
  timingOf,
} from '../../core/jobs/history.ts'
import { knownEndOf, runsToRetry, withoutCancelled } from '../../core/jobs/owed.ts'
import type { ScheduleSettings } from '../options/options.ts'
import { moveCursor, skipUntil, unskipAfter } from '../planning/cursor.ts'
import { define, type LocalState, type Plan, plan, prepare } from '../planning/plan.ts'
import { MAX_POLL_MS } from '../timing/intervals.ts'
import { isSameTiming, type Ticks, ticksOf } from '../timing/ticks.ts'
import {
  editedAt,
  pendingEdit,
  withDoubtfulTick,
  withFirstTick,
  withoutDoubtfulTick,
} from './row-edit.ts'

/** Consecutive lists that lacked a row or a valid timing, given by when the first and the last began. */
export interface Absence {
  readonly from: number
  readonly until: number
  /** `brief` may be a list that was wrong for a moment, and so skips no tick. */
  readonly kind: 'brief' | 'off' | 'invalid'
}

/** What the lists of this process have shown of a row. */
export interface RowView extends Pick<StoredRow, 'family' | 'graceMs'> {
  /** In the phases `missing` and `invalid`, nothing starts and nothing is decided. */
  readonly phase: 'on' | 'off' | 'missing' | 'invalid'
  /** When the latest list began, or -1 in those two phases. */
  readonly listedAt: number
  /** When the last list with another timing began. */
  readonly changedAt: number
  /** Whether the timing is from the first list of this process, so that `changedAt` is its start. */
  readonly isUndated: boolean
  /** The latest one. */
  readonly absence: Absence
  /** When the first list after that absence, or after a later gap in the lists, began. */
  readonly seenAt: number
  readonly hasSlot: boolean
  readonly refreshMs: number
}

/** Like `plan`, but the result's `wakeAt` is also the time from which the next step needs a list. */
export function planRow(
  stored: History | undefined,
  settings: ScheduleSettings,
  local: LocalState,
  row: RowView,
): Plan {
  const decidedAt = unlessFuture(stored?.row?.listedAt ?? 0, local)
  if (stored && row.listedAt <= decidedAt && contradicts(stored, settings.ticks, row)) {
    return { history: stored, wakeAt: decidedAt + 1 }
  }
  const prepared = prepare(stored, settings, local)
  if (row.phase === 'off') {
    return {
      history: switchOff(stored, prepared, settings.ticks, row),
      wakeAt: Number.POSITIVE_INFINITY,
    }
  }
  const offUntil = endOfAbsence(prepared, settings.ticks, decidedAt, row)
  const registered = withFirstTick(prepared, settings.ticks, knownSince(row), row.seenAt)
  const reopened = withoutDoubtfulTick(registered, settings.ticks, knownSince(row))
  const current = switchOn(reopened, settings.ticks, offUntil)
  const dueBy = Math.min(local.dueBy, row.listedAt)
  const changedAt = Math.max(
    editedAt(current, settings.ticks, row.changedAt),
    offUntil ?? decidedAt,
  )
  const state = { ...local, dueBy, changedAt }
  const { history: defined } = define(current, settings, state)
  const edited = row.isUndated
    ? withDoubtfulTick(current, defined, settings.ticks, decidedAt)
    : defined
  const next = holdBack(plan(edited, settings, state), edited, local, row)
  // The other list may be that of newer code, so its decision stays for as long as a deployment.
  const undoAt = decidedAt + row.graceMs
  const canWait = !next.start && next.history === current && local.nowMs < undoAt
  // The end of a killed run has to be stored, or no list would ever be later than it.
  if (canWait && prepared.runs === stored?.runs && isOffByMistake(stored, row)) {
    return { history: stored, wakeAt: Math.min(next.wakeAt, undoAt) }
  }
  const edit = pendingEdit(next.history, settings.ticks, changedAt, row.listedAt)
  return { ...next, history: stamp(stored, next.history, row, edit) }
}

/** For a job that `schedule` or `runTick` has taken over. It adds no write to a job that is on. */
export function withoutRow(stored: History | undefined, next: Plan, own: Ticks): Plan {
  if (!next.history.row || !isSameTiming(timingOf(next.history), own.timing)) return next
  const { row: _, ...history } = next.history
  return next.history === stored && !offOf(stored) ? next : { ...next, history }
}

/** Whether this process has had the row throughout the time in which another has not. */
export function isOffByMistake(history: History | undefined, row: RowView): boolean {
  const { since = 0 } = offOf(history) ?? {}
  return row.seenAt < since && Number(history?.row?.listedAt) - since >= row.refreshMs
}

/** From when this process vouches for its timing. A gap in its lists can hide an edit and its undoing. */
function knownSince({ isUndated, seenAt, changedAt, absence }: RowView): number {
  return isUndated ? seenAt : Math.max(changedAt, absence.until)
}

function contradicts(stored: History, own: Ticks, row: RowView): boolean {
  return row.phase === 'off' ? !offOf(stored) : !isSameTiming(timingOf(stored), own.timing)
}

/** A time in the future was stored before the engine's clock was set back. */
function unlessFuture(time: number, { nowMs }: LocalState): number {
  return time > nowMs + MAX_POLL_MS ? 0 : time
}

/**
 * A run needs a slot, and a list that began after it was due and the previous run had ended. Until
 * then, only `edited` is stored, or a process that starts would date the edit from its own start.
 */
function holdBack(next: Plan, edited: History, local: LocalState, row: RowView): Plan {
  const { start, wakeAt } = next
  if (start === undefined) return next
  const dueAt = unlessFuture(start.requestedAt ?? (start.attempt > 1 ? wakeAt : start.tick), local)
  const readyAt = Math.max(dueAt, unlessFuture(idleSince(edited), local))
  return row.hasSlot && row.listedAt >= readyAt ? next : { history: edited, wakeAt: readyAt }
}

/** A job can change its own row, such as a cursor in it, until the last millisecond of its run. */
function idleSince(history: History): number {
  const [last] = history.runs
  if (last === undefined) return 0
  // A killed run had already ended when it was found.
  return knownEndOf(history, last) + (last.durationMs === undefined ? 0 : 1)
}

/**
 * Records the due ticks as skipped, but keeps the cursor and any retries, in case another process
 * still has the row. A record that is already off gets no controls, because `retireJob` would take
 * that for a process with the job.
 */
function switchOff(
  stored: History | undefined,
  current: History,
  own: Ticks,
  row: RowView,
): History {
  const off = offOf(stored)
  if (off && current.schedule.disputedAt === undefined) return stored as History
  const { family, graceMs, listedAt, absence } = row
  const state = off ?? { since: absence.from, timing: timingOf(current) }
  const fields = { family, graceMs, listedAt, off: state }
  const { skipped } = skipUntil(current, storedTicks(current, own), listedAt, 'paused')
  return { ...current, schedule: MANUAL_TIMING, nextTick: null, skipped, row: fields }
}

/** The last time at which a row that has returned was off. */
function endOfAbsence(
  history: History,
  own: Ticks,
  decidedAt: number,
  row: RowView,
): number | undefined {
  const { from, until, kind } = row.absence
  const off = offOf(history)
  if (isOffByMistake(history, row)) return undefined
  // A process that has missed the absence cannot tell that the row was on before it saw it.
  if (off) return Math.max(decidedAt, until < off.since ? row.seenAt : until)
  // A correction that keeps the timing leaves the open tick to `catchUp`.
  const isOff = kind === 'invalid' ? contradicts(history, own, row) : kind === 'off'
  // The record stays on if no process was up when the row went, or if a run held the mutex.
  return isOff && Math.max(decidedAt, history.runs[0]?.startedAt ?? 0) < from ? until : undefined
}

/** Restores the earlier timing, and gives up the work that was due while the row was off. */
function switchOn(history: History, own: Ticks, offUntil: number | undefined): History {
  const off = offOf(history)
  if (!off && offUntil === undefined) return history
  const ticks = storedTicks(history, own)
  const open = { ...unskipAfter(history, history.cursor, 'paused'), schedule: ticks.timing }
  const restored = off ? moveCursor(open, ticks, history.cursor) : history
  if (offUntil === undefined) return restored
  return cancelUntil(skipUntil(restored, ticks, offUntil, 'paused'), offUntil)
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

/** Other options alone cause no write, or old and new processes would undo each other's. */
function stamp(
  stored: History | undefined,
  next: History,
  row: RowView,
  edit: StoredRow['edit'],
): History {
  if (next === stored && stored.row && edit === stored.row.edit) return next
  const { family, graceMs } = row
  const kept = stored && isSameTiming(timingOf(stored), timingOf(next)) ? stored.row : undefined
  // While an old tick goes first, a later time would hide the new ticks before it from the next plan.
  const listedAt = kept?.listedAt ?? edit?.since ?? row.listedAt
  return { ...next, row: { family, graceMs, listedAt, ...(edit && { edit }) } }
}
