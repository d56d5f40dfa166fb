/**
 * Each process computes ticks with the time zone data of its runtime, so a stored tick may be from
 * other rules. Twins are the two instants that different rules give to one local time.
 */
import { type History, isMarkedOwed, type JobTiming } from '../../core/jobs/history.ts'
import type { Ticks } from './ticks.ts'

/** Whether the ticks depend on the runtime's time zone data. */
export function hasZoneRules(timing: JobTiming): boolean {
  return 'cron' in timing && !/^(etc\/)?utc$/i.test(timing.timezone)
}

/**
 * A tick of an earlier timing looks like one from other rules, but has no twin. An owed tick may be
 * one: it can be handed back after an edit, and versions up to 0.10.0 stored no `carried`.
 */
export function mayHaveTwin(history: History, ticks: Ticks, tick: number): boolean {
  return hasZoneRules(ticks.timing) && tick !== history.carried && !isMarkedOwed(history, tick)
}

/** The next tick by `ticks`, if the stored one is still ahead and other rules have computed it. */
export function differingNextTick(
  history: History,
  ticks: Ticks,
  nowMs: number,
): number | undefined {
  const { cursor, nextTick } = history
  if (nextTick === null || nextTick <= nowMs || !mayHaveTwin(history, ticks, nextTick))
    return undefined
  const own = ticks.after(cursor)
  return own === nextTick ? undefined : own
}
