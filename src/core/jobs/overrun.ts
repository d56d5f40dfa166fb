import type { Timer } from '../contract/clock.ts'
import { quote } from '../contract/errors.ts'
import { describeProcess, type OwnerInfo } from '../contract/owner-info.ts'
import type { Lease } from '../lease/lease.ts'
import type { Runtime } from '../runtime/runtime.ts'
import { sharedState } from '../util/copies.ts'
import type { JobRun } from './history.ts'

export const MIN_OVERRUN_MS = 60_000
const REMINDER_MS = 3_600_000

/** Warns if a run that starts now, without a limit, lasts a minute and past its next tick. */
export function watchOverrun(
  runtime: Runtime,
  lease: Lease,
  untilNextTickMs: number,
  subject = `The run of job ${quote(lease.name)} with fencing token ${lease.fence}`,
): Timer {
  const { clock } = runtime
  const { name } = lease
  // By name, because each call of `runTick` or `oncePer` starts afresh.
  const quietUntil = sharedState(runtime, 'overruns', () => new Map<string, number>())
  const now = clock.now()
  // A recent warning only postpones this one, so that a slow run cannot hide a later hung one.
  const delayMs = Math.max(MIN_OVERRUN_MS, untilNextTickMs, (quietUntil.get(name) ?? now) - now)
  return clock.setTimer(() => {
    // A function that has outlived its lease blocks no tick.
    if (!lease.held) return
    for (const [job, until] of quietUntil) if (until <= clock.now()) quietUntil.delete(job)
    quietUntil.set(name, clock.now() + REMINDER_MS)
    warn(runtime, `${subject} has lasted ${Math.round(delayMs / 1000)} s and passed its next tick.`)
  }, delayMs)
}

/** A run is unusually long after a minute, and after twice the time of any recorded success. */
export function longRunMs(runs: readonly JobRun[]): number {
  const usual = runs.map((run) => (run.outcome === 'succeeded' ? Number(run.durationMs) : 0))
  return Math.max(MIN_OVERRUN_MS, 2 * Math.max(...usual))
}

/**
 * For a call that is skipped behind such a run, whose own output cron mails only when it ends. The
 * text is the same throughout a run, so that a process logs it once.
 */
export function warnOfLongRun(runtime: Runtime, name: string, by: OwnerInfo, fence: number): void {
  // A label can hold a secret.
  const { label: _, ...process } = by
  const run = `its run in ${describeProcess(process)}, with fencing token ${fence},`
  warn(runtime, `Job ${quote(name)} was skipped, because ${run} is taking unusually long.`)
}

function warn(runtime: Runtime, seen: string): void {
  runtime.warn({
    code: 'job-overrun',
    severity: 'warning',
    seen,
    endangers: 'No process runs the job again until it ends.',
    advice:
      'Check it with holdfast status. Set maxHoldMs (--max-hold) to end a run that hangs, or maxHoldMs: Infinity if this is expected.',
  })
}
