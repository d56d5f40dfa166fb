import { type History, timingOf } from '../core/jobs/history.ts'
import { dueTick, endOf, moveCursor, skipUntil } from './cursor.ts'
import { MAX_POLL_MS, MAX_SLEEP_MS } from './intervals.ts'
import { isSameTiming } from './record.ts'
import { type Ticks, ticksOf } from './ticks.ts'

/** Every running process reads the record at least twice in this time. */
const DISPUTE_MS = 2 * MAX_SLEEP_MS + 5000

/** Every process that wants the mutex tries it at least twice in this time. */
const CONTENTION_MS = 2 * MAX_POLL_MS

/** A cursor this far in the future was written while the engine's clock was wrong. */
const MAX_CLOCK_STEP_MS = 3_600_000

/** What a process knows about itself. Times are on the engine's clock. */
export interface Standpoint {
  readonly nowMs: number
  /** When this process called `schedule`. */
  readonly scheduledAt: number
  /** Whether its own timing has ever been in force. */
  readonly isRegistered: boolean
}

export interface Definition {
  /** The same object as before if nothing has to be stored. */
  readonly history: History
  /** The ticks in force, which every process runs. */
  readonly ticks: Ticks
  /** When that may change. */
  readonly wakeAt: number
}

/**
 * Decides which timing is in force: that of the process that started last, for as long as any
 * process has it. A process with another timing marks it as disputed, and takes over if no process
 * removes the mark. `wouldRun` says whether this process would start a given tick.
 */
export function resolveDefinition(
  history: History,
  own: Ticks,
  local: Standpoint,
  wouldRun: (tick: number) => boolean,
): Definition {
  const { nowMs, scheduledAt, isRegistered } = local
  const adopt = (next: History): Definition => ({
    history: next,
    ticks: own,
    wakeAt: Number.POSITIVE_INFINITY,
  })
  const confirmed = { ...history, schedule: own.timing }
  if (history.cursor > nowMs + MAX_CLOCK_STEP_MS) return adopt(moveCursor(confirmed, own, nowMs))
  const timing = timingOf(history)
  const { disputedAt } = history.schedule
  if (isSameTiming(timing, own.timing)) return adopt(disputedAt === undefined ? history : confirmed)
  const ticks = ticksOf(timing)
  if (ticks === undefined) {
    return adopt(moveCursor(confirmed, own, Math.max(history.cursor, scheduledAt)))
  }
  let changeAt = scheduledAt
  if (isRegistered) {
    if (disputedAt === undefined || disputedAt > nowMs) {
      const disputed = { ...history, schedule: { ...timing, disputedAt: nowMs } }
      return { history: disputed, ticks, wakeAt: nowMs + DISPUTE_MS }
    }
    changeAt = endOfDispute(history, disputedAt)
    if (nowMs < changeAt) return { history, ticks, wakeAt: changeAt }
  }
  // A tick that was due before the change goes first, here or on a process that was up for it.
  const due = dueTick(history, ticks, nowMs) ?? Number.POSITIVE_INFINITY
  if (due <= changeAt && (wouldRun(due) || nowMs < due + CONTENTION_MS)) {
    return { history, ticks, wakeAt: nowMs + MAX_POLL_MS }
  }
  return adopt(change(history, ticks, own, Math.max(history.cursor, changeAt)))
}

/** Removing the mark needs the mutex, so a run that held it until the deadline postpones that. */
function endOfDispute({ runs: [last] }: History, disputedAt: number): number {
  const deadline = disputedAt + DISPUTE_MS
  if (last === undefined || last.startedAt > disputedAt + MAX_SLEEP_MS + CONTENTION_MS)
    return deadline
  return Math.max(deadline, endOf(last) + CONTENTION_MS)
}

/** The old ticks that come before the first new one are skipped, even if they are still ahead. */
function change(history: History, from: Ticks, to: Ticks, cursor: number): History {
  // After a rollback, ticks that an earlier change skipped in advance are in force again.
  const skipped = history.skipped
    .filter((range) => range.from <= cursor)
    .map((range) => ({ ...range, to: Math.min(range.to, cursor) }))
  const first = to.after(cursor)
  const until = Number.isFinite(first) ? first - 1 : cursor
  const ended = skipUntil({ ...history, skipped }, from, until, 'changed')
  return moveCursor({ ...ended, schedule: to.timing }, to, cursor)
}
