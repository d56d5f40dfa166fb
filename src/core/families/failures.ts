/** The failed jobs of one family, as one incident with one repair. */
import { endOf, failedRun, hasFailed, type JobRun } from '../jobs/history.ts'
import type { JobReport } from '../jobs/reports.ts'
import { groupBy } from '../util/graph.ts'

export interface FamilyFailures {
  readonly name: string
  /** Most frequent first. `cause` is that of one of `count` jobs whose errors differ only in IDs. */
  readonly errors: readonly { readonly cause: string; readonly count: number }[]
  /** The `since` of the suggested `retryFamily`, in whole seconds. */
  readonly since: number
  /** The number of jobs that failed before `since`. The repair leaves them out. */
  readonly older: number
  /** The number of jobs whose rerun has been requested, and has not started. */
  readonly requested: number
  /** The number of jobs for which the repair would add a request. It skips those that are running or have returned. */
  readonly unrequested: number
  /** The number of jobs whose run was interrupted, and so may have done its work. */
  readonly interrupted: number
  /** The number of those whose function returned without an error. */
  readonly returned: number
  readonly isDeferred: boolean
  /** Whether all jobs failed long before the deferral, as in planned maintenance. All are then `older`. */
  readonly predatesDeferral: boolean
}

type Interruptions = Pick<FamilyFailures, 'interrupted' | 'returned'>

/** The repair must not send a report that failed weeks before the current incident. */
const INCIDENT_MS = 86_400_000

/** A deferral may respond to failures up to this old, because a weekend can pass before they are seen. */
const RESPONSE_MS = 7 * 86_400_000

const FIX_FIRST =
  'Fix the cause, then rerun the failed ticks. If the fix will take a while, defer the family first, and resume it after the rerun.'
const RERUN_FIRST =
  "Rerun the failed ticks before you resume the family, because a family's rerun includes only the latest failure of each job."
const RERUNS_DEFERRED = 'The reruns are requested. When the cause is fixed, resume the family.'
const RERUNS_WAIT =
  'The reruns are requested. If they do not start, check that a process calls scheduleEach for this family.'
const NO_RERUN_NEEDED =
  'These jobs failed over a week before the deferral, so no rerun is suggested. If their ticks are still wanted, run holdfast jobs --retry-family with a --since that covers them, before you resume the family.'
const RUNS_IN_PROGRESS = 'Let the current runs finish, and check again.'

export function summarizeFailures(
  name: string,
  failures: readonly { readonly job: JobReport; readonly cause?: string }[],
): FamilyFailures {
  const jobs = failures.map(({ job }) => job)
  const ends = jobs.map(failedAt)
  const newest = ends.reduce((a, b) => Math.max(a, b))
  const { deferredAt } = jobs[0] as JobReport
  const predatesDeferral = deferredAt !== undefined && newest < deferredAt - RESPONSE_MS
  const first = predatesDeferral ? deferredAt : startOfIncident(jobs, newest)
  const since = Math.floor(first / 1000) * 1000
  const causes = failures.map(({ cause }) => String(cause))
  const errors = [...groupBy(causes, (cause) => [withoutIds(cause)]).values()]
    .map((similar) => ({ cause: similar[0] as string, count: similar.length }))
    .sort((a, b) => b.count - a.count)
  const repairable = jobs.filter((job) => failedAt(job) >= since && !isRunning(job))
  return {
    name,
    errors,
    since,
    older: ends.filter((end) => end < since).length,
    requested: jobs.filter(hasRerunRequest).length,
    unrequested: repairable.filter((job) => !hasRerunRequest(job) && !hasReturned(job)).length,
    ...countInterrupted(jobs, 0),
    isDeferred: deferredAt !== undefined,
    predatesDeferral,
  }
}

/** The end of a killed run is unknown, so it counts whatever `since` is. */
export function countInterrupted(jobs: readonly JobReport[], since: number): Interruptions {
  const interrupted = jobs
    .map(({ runs }) => failedRun(runs) as JobRun)
    .filter(({ outcome }) => outcome === 'interrupted')
    .filter((run) => run.durationMs === undefined || endOf(run) >= since)
  return {
    interrupted: interrupted.length,
    returned: interrupted.filter((run) => run.returned).length,
  }
}

/** A job's earlier failures are not rerun, but the reply must count them as skipped. */
function startOfIncident(jobs: readonly JobReport[], newest: number): number {
  return jobs
    .flatMap(openFailures)
    .map(endOf)
    .filter((end) => end > newest - INCIDENT_MS)
    .reduce((a, b) => Math.min(a, b))
}

function failedAt({ runs }: JobReport): number {
  return endOf(failedRun(runs) as JobRun)
}

function isRunning({ runs }: JobReport): boolean {
  return runs[0]?.outcome === 'running'
}

function hasReturned({ runs }: JobReport): boolean {
  return (failedRun(runs) as JobRun).returned === true
}

function hasRerunRequest({ requested, failedTick }: JobReport): boolean {
  return requested.some(({ tick }) => tick === failedTick)
}

/** The runs of a failed job that have failed since its last success. */
function openFailures({ runs, failures }: JobReport): JobRun[] {
  const { since } = failures as NonNullable<JobReport['failures']>
  return runs.filter((run) => run === failedRun(runs) || (hasFailed(run) && run.startedAt >= since))
}

/** Errors often quote a URL, an address or a request ID. A short number, such as a status, stays. */
function withoutIds(cause: string): string {
  return cause.replace(/\S{6,}/g, (word) => (/[\d@/]/.test(word) ? '*' : word))
}

/** The next step, in every state of the incident. It is the repair only if `unrequested` is not 0. */
export function adviseOnFailures(summary: FamilyFailures): string {
  const { older, requested, unrequested, returned, isDeferred } = summary
  if (unrequested > 0) {
    const omitted = `The rerun omits ${countJobs(older)} that failed over a day earlier.`
    const steps = isDeferred ? RERUN_FIRST : FIX_FIRST
    return [cautionBeforeRerun(summary), steps, older > 0 && omitted].filter(Boolean).join(' ')
  }
  if (requested > 0) return isDeferred ? RERUNS_DEFERRED : RERUNS_WAIT
  if (returned > 0) {
    return `In ${countJobs(returned)} whose run was interrupted, the function returned without an error, so no rerun is suggested. Check that it did not stop early at its signal, and that its writes were kept.`
  }
  return summary.predatesDeferral ? NO_RERUN_NEEDED : RUNS_IN_PROGRESS
}

/** It belongs before every offer of the repair: an interrupted run may have done all its work. */
export function cautionBeforeRerun({ interrupted, returned }: Interruptions): string | undefined {
  if (interrupted === 0) return undefined
  const check = `Check what the run left incomplete in ${countJobs(interrupted - returned)} whose run was interrupted: a rerun repeats any work that was done. To leave a job out, pause it until the reruns are requested.`
  const omitted = `The rerun omits ${countJobs(returned)} whose function returned without an error.`
  return [interrupted > returned && check, returned > 0 && omitted].filter(Boolean).join(' ')
}

function countJobs(count: number): string {
  return count === 1 ? '1 job' : `${count} jobs`
}
