import { setTimeout as sleep } from 'node:timers/promises'
import { mayClear } from '../../core/contract/failures.ts'
import { abortable } from '../../core/util/abort.ts'
import type { Holdfast, JobRun } from '../../index.ts'
import { scheduleSettings } from '../../schedule/options/options.ts'
import { isSameTiming, previousTick } from '../../schedule/timing/ticks.ts'
import { tickOfCall } from '../../schedule/trigger/trigger.ts'
import { retryDelayMs } from './connect.ts'
import { isStillFailed } from './failed-tick.ts'
import type { Session } from './session.ts'

interface CronTiming {
  readonly cron: string
  readonly timezone: string
}

export interface RunInOtherZone {
  /** The last attempt at the tick. */
  readonly run: JobRun
  readonly timezone: string
  /** Whether that run has failed, and no later success has made up for it. */
  readonly isFailed: boolean
}

/**
 * Machines in different zones fire one crontab line at different times, so a run of that line within
 * half a period is for the same tick. Retries until `deadline`, because a guess could repeat the run.
 */
export async function findRunInOtherZone(
  { holdfast, signals: { abortSignal: signal }, outages }: Session,
  name: string,
  timing: CronTiming,
  deadline: number,
): Promise<RunInOtherZone | undefined> {
  for (let failures = 0; ; failures++) {
    try {
      const found = await abortable(signal, () => find(holdfast, name, timing))
      outages.onSuccess()
      return found
    } catch (error) {
      signal.throwIfAborted()
      // `runTick` reads the same history, and explains a lasting error in its own terms.
      if (!mayClear(error)) return undefined
      const remainingMs = deadline - performance.now()
      if (remainingMs <= 0) throw error
      outages.onFailure(error as Error, 0)
      await sleep(Math.min(remainingMs, retryDelayMs(failures)), undefined, { signal })
    }
  }
}

async function find(
  holdfast: Holdfast,
  name: string,
  timing: CronTiming,
): Promise<RunInOtherZone | undefined> {
  const stored = (await holdfast.job(name))?.schedule
  if (stored === undefined || !('cron' in stored) || stored.timezone === timing.timezone)
    return undefined
  const settings = scheduleSettings(timing, false)
  const { ticks } = settings
  if (!isSameTiming({ ...stored, timezone: timing.timezone }, ticks.timing)) return undefined
  // Unlike `job`, this never takes a live run for an interrupted one.
  const { runs = [], checkedAt = 0 } = (await holdfast.readRuns(name)) ?? {}
  const theirs = runs.find(({ manual }) => !manual)?.tick
  // A rerun of that tick is a manual run.
  const run = runs.find(({ tick }) => tick === theirs)
  const own = run && tickOfCall(settings, undefined, checkedAt)
  if (run === undefined || own === undefined || run.tick === own) return undefined
  const periodMs = Math.min(own - (previousTick(ticks, own - 1) ?? 0), ticks.after(own) - own)
  if (Math.abs(run.tick - own) > periodMs / 2) return undefined
  return { run, timezone: stored.timezone, isFailed: isStillFailed(run, runs) }
}
