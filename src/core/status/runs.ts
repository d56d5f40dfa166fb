/** Which job a lease belongs to, and whether its run takes longer than usual. */

import type { HolderReport } from '../contract/report.ts'
import { endOf, type JobRun } from '../jobs/history.ts'
import { longRunMs } from '../jobs/overrun.ts'
import type { JobReport } from '../jobs/reports.ts'

/** For a job whose usual duration is unknown. */
const MIN_HUNG_RUN_MS = 3_600_000

/** Jobs are read after locks, so a run that has just ended may still appear as a holder. */
const JUST_ENDED_MS = 10_000

/** The fields of a root blocker that describe its job. */
export type JobFinder = (lock: string, holder: HolderReport) => { job?: string; expected?: true }

/** A lease belongs to a run if it is the run's own, or if its call recorded the run's lease. */
export function jobFinder(jobs: readonly JobReport[]): JobFinder {
  const byName = new Map(jobs.map((job) => [job.name, job]))
  return (lock, { identity, holds = [], heldMs }) => {
    for (const lease of [{ name: lock, identity }, ...holds]) {
      const job = byName.get(lease.name)
      const run = job?.runs.find((each) => each.identity === lease.identity)
      if (job === undefined || run === undefined) continue
      const isUsual =
        run.outcome === 'running'
          ? !seemsHung(job, heldMs)
          : job.checkedAt - endOf(run) < JUST_ENDED_MS
      return { job: job.name, ...(isUsual && { expected: true }) }
    }
    return {}
  }
}

/**
 * Without a success to compare it with, a run must also have outlasted an hour or its next tick.
 * The run may have waited for a lock, so only `heldMs` counts if it is known.
 */
export function seemsHung({ runs, nextTick, checkedAt }: JobReport, heldMs = 0): boolean {
  const { startedAt } = runs[0] as JobRun
  const ageMs = heldMs || checkedAt - startedAt
  const hasOverrun = nextTick !== null && checkedAt - ageMs < nextTick && nextTick < checkedAt
  const hasSuccess = runs.some(({ outcome }) => outcome === 'succeeded')
  return ageMs > longRunMs(runs) && (hasSuccess || hasOverrun || ageMs > MIN_HUNG_RUN_MS)
}
