import { failedRun, hasFailed, type JobRun } from '../../core/jobs/history.ts'

/**
 * Whether `run`, the last attempt at a tick, has failed and still counts. Once a later success has
 * made the job healthy, `--retry-failed` has nothing to repeat, so no call may fail for that run.
 */
export function isStillFailed(run: JobRun, runs: readonly JobRun[]): boolean {
  const hasLaterSuccess = runs.some(
    ({ tick, outcome }) => tick >= run.tick && outcome === 'succeeded',
  )
  return hasFailed(run) && !(hasLaterSuccess && failedRun(runs) === undefined)
}
