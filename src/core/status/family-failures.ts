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
  /** The number of jobs for which the repair would add a request. It skips those that are running. */
  readonly unrequested: number
  readonly isDeferred: boolean
}

/** The repair must not send a report that failed weeks before the current incident. */
const INCIDENT_MS = 86_400_000

export function summarizeFailures(
  name: string,
  failures: readonly { readonly job: JobReport; readonly cause?: string }[],
): FamilyFailures {
  const jobs = failures.map(({ job }) => job)
  const ends = jobs.map(failedAt)
  const incidentAfter = ends.reduce((a, b) => Math.max(a, b)) - INCIDENT_MS
  // A job's earlier failures are not rerun, but the reply must count them as skipped.
  const first = jobs
    .flatMap(openFailures)
    .map(endOf)
    .filter((end) => end > incidentAfter)
    .reduce((a, b) => Math.min(a, b))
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
    unrequested: repairable.filter((job) => !hasRerunRequest(job)).length,
    isDeferred: jobs.some(({ deferredAt }) => deferredAt !== undefined),
  }
}

function failedAt({ runs }: JobReport): number {
  return endOf(failedRun(runs) as JobRun)
}

function isRunning({ runs }: JobReport): boolean {
  return runs[0]?.outcome === 'running'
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

export function adviseOnFailures({ older, isDeferred }: FamilyFailures): string {
  const steps = isDeferred
    ? 'Rerun the failed ticks before you resume the family, because only the latest failure of each job can be rerun.'
    : 'Fix the cause, then rerun the failed ticks. If the fix will take a while, defer the family first, and resume it after the rerun.'
  const jobs = older === 1 ? '1 job' : `${older} jobs`
  return older === 0 ? steps : `${steps} The rerun omits ${jobs} that failed over a day earlier.`
}
