/** The conditions of `--if-tick`. They are checked under the mutex that stores the request. */
import { isPaused } from '../core/jobs/controls.ts'
import { timingOf } from '../core/jobs/history.ts'
import { isCovered, lastMissedTick, tickToRerun } from '../core/jobs/owed.ts'
import type { TickSelector } from '../core/jobs/run-job.ts'
import { dueTick } from '../schedule/planning/cursor.ts'
import { ticksOf } from '../schedule/timing/ticks.ts'

export function ifFailed(tick: number | undefined): TickSelector {
  return ({ runs, controls }) =>
    tickToRerun(runs) === tick && !isPaused(controls) ? tick : undefined
}

/**
 * Selects the tick that `catchUp` would run. A process that claims it meanwhile then drops the
 * request, as every version does once a requested tick has succeeded.
 */
export function ifMissed(tick: number): TickSelector {
  return (history, nowMs) => {
    if (isCovered(history, tick) || isPaused(history.controls)) return undefined
    const ticks = ticksOf(timingOf(history))
    const latest = (ticks && dueTick(history, ticks, nowMs)) ?? lastMissedTick(history, nowMs)
    const requested = history.controls?.requests.map((request) => request.tick) ?? []
    return [...requested, latest].find((each) => each >= tick)
  }
}
