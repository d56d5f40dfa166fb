import { SKIP_REASONS } from '../core/jobs/history.ts'
import type { JobTrace } from '../core/jobs/outcomes.ts'
import { JOB_OUTCOME, jobAttributes, SKIP_REASON } from './attributes.ts'
import type { LockNames } from './lock-names.ts'
import type { Meters } from './meters.ts'

const OUTCOMES: readonly JobTrace['outcome'][] = ['succeeded', 'failed', 'interrupted', 'skipped']

/** Also starts the job's other series at 0. Otherwise a rate query would miss their first event. */
export function countRun(meters: Meters, names: LockNames, run: JobTrace): void {
  const attributes = jobAttributes(
    run.engine,
    names.forMetric(names.forSpan(run.family ?? run.name)),
  )
  for (const outcome of OUTCOMES) {
    meters.jobRuns.add(Number(outcome === run.outcome), { ...attributes, [JOB_OUTCOME]: outcome })
  }
  // A separate counter, because a new attribute would replace the existing series of skipped runs.
  for (const reason of SKIP_REASONS) {
    meters.jobSkips.add(Number(reason === run.reason), { ...attributes, [SKIP_REASON]: reason })
  }
}
