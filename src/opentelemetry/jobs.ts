import type { JobTrace } from '../core/jobs/outcomes.ts'
import { JOB_OUTCOME, jobAttributes } from './attributes.ts'
import type { LockNames } from './lock-names.ts'
import type { Meters } from './meters.ts'

const OUTCOMES: readonly JobTrace['outcome'][] = ['succeeded', 'failed', 'interrupted', 'skipped']

/** Also starts the job's other outcomes at 0. Otherwise a rate query would miss their first run. */
export function countRun(meters: Meters, names: LockNames, run: JobTrace): void {
  const attributes = jobAttributes(run.engine, names.forMetric(names.forSpan(run.name)))
  for (const outcome of OUTCOMES) {
    meters.jobRuns.add(Number(outcome === run.outcome), { ...attributes, [JOB_OUTCOME]: outcome })
  }
}
