import type { Timer } from '../core/contract/clock.ts'
import type { History, JobRun } from '../core/jobs/history.ts'
import type { Mutex } from '../core/locks/mutex.ts'
import { sharedState } from '../core/util/copies.ts'
import { REMINDER_MS } from './intervals.ts'
import { overrunWarning } from './warnings.ts'

const MIN_OVERRUN_MS = 60_000

/** Warns if a run that starts now has no limit, and lasts a minute and past its next tick. */
export function watchOverrun(mutex: Mutex, run: JobRun, { nextTick }: History): Timer | undefined {
  const { runtime, name } = mutex
  if (nextTick === null || mutex.request(runtime, undefined).settings.isMaxHoldSet) return undefined
  const { clock } = runtime
  // By name, because each call of `runTick` starts afresh.
  const quietUntil = sharedState(runtime, 'overruns', () => new Map<string, number>())
  const now = clock.now()
  // A recent warning only postpones this one, so that a slow run cannot hide a later hung one.
  const quietMs = (quietUntil.get(name) ?? now) - now
  const delayMs = Math.max(MIN_OVERRUN_MS, nextTick - run.startedAt, quietMs)
  return clock.setTimer(() => {
    quietUntil.set(name, clock.now() + REMINDER_MS)
    runtime.warn(overrunWarning(name, run, delayMs))
  }, delayMs)
}
