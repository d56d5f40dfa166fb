import type { Timer } from '../contract/clock.ts'
import { quote } from '../contract/errors.ts'
import { describeProcess, type OwnerInfo } from '../contract/owner-info.ts'
import type { Lease } from '../lease/lease.ts'
import type { Runtime } from '../runtime/runtime.ts'
import type { JobRun } from './history.ts'

export const MIN_OVERRUN_MS = 60_000

/** Warns if a run that starts now, without a limit, lasts a minute and past its next tick. */
export function watchOverrun(
  runtime: Runtime,
  lease: Lease,
  untilNextTickMs: number,
  run: string,
  subject: string,
): Timer {
  const { clock } = runtime
  const startedAt = clock.now()
  const check = (): void => {
    // A function that has outlived its lease blocks no tick.
    if (!lease.held) return
    const seen = `${run} has lasted ${Math.round((clock.now() - startedAt) / 1000)} s and passed its next tick.`
    // A recent warning only postpones this one, so that a slow run cannot hide a later hung one.
    if (!warn(runtime, subject, seen)) timer = clock.setTimer(check, MIN_OVERRUN_MS)
  }
  let timer = clock.setTimer(check, Math.max(MIN_OVERRUN_MS, untilNextTickMs))
  return { cancel: () => timer.cancel() }
}

/** A run is unusually long after a minute, and after twice the time of any recorded success. */
export function longRunMs(runs: readonly JobRun[]): number {
  const usual = runs.map((run) => (run.outcome === 'succeeded' ? Number(run.durationMs) : 0))
  return Math.max(MIN_OVERRUN_MS, 2 * Math.max(...usual))
}

/** For a call that is skipped behind such a run, whose own output cron mails only when it ends. */
export function warnOfLongRun(runtime: Runtime, name: string, by: OwnerInfo, fence: number): void {
  // A label can hold a secret.
  const { label: _, ...process } = by
  const run = `its run in ${describeProcess(process)}, with fencing token ${fence},`
  const seen = `Job ${quote(name)} was skipped, because ${run} is taking unusually long.`
  warn(runtime, `${name} ${fence}`, seen)
}

function warn(runtime: Runtime, subject: string, seen: string): boolean {
  return runtime.warn({
    code: 'job-overrun',
    subject,
    seen,
    endangers: 'No process runs the job again until it ends.',
    advice:
      'Check it with holdfast status. Set maxHoldMs (--max-hold) to pass the lock on if a run hangs, or maxHoldMs: Infinity if this is expected.',
  })
}
