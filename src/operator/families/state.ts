/** What an operator needs to know of a family before acting on it. */

import {
  cautionBeforeRerun,
  countInterrupted,
  type FamilyFailures,
  summarizeFailures,
} from '../../core/families/failures.ts'
import { type ControlsSnapshot, readControlsSnapshot } from '../../core/jobs/controls.ts'
import { familyOf } from '../../core/jobs/family-state.ts'
import type { SuggestedAction } from '../../core/status/command.ts'
import { jobProblem } from '../../core/status/problems.ts'
import type { Holdfast, JobReport } from '../../index.ts'
import { describeRetryFirst } from '../actions/families.ts'

export interface DeferralState {
  /** That of the last `deferFamily` or `resumeFamily`, or 0. It is the condition of the next. */
  readonly revision: number
  /** The age of the deferral, if the family is deferred. */
  readonly deferredMs: number | undefined
}

/** `controls` is absent if this user may not read them. */
export function deferralOf(controls: ControlsSnapshot | undefined, name: string): DeferralState {
  if (controls === undefined) return { revision: 0, deferredMs: undefined }
  const { revision = 0, deferredAt } = familyOf(controls.shared, name).deferral ?? {}
  const deferredMs = deferredAt === undefined ? undefined : Math.max(0, controls.nowMs - deferredAt)
  return { revision, deferredMs }
}

/** `nowMs` is the engine's time. */
export async function readDeferral(
  { runtime }: Holdfast,
  name: string,
): Promise<DeferralState & { readonly nowMs: number }> {
  const controls = await readControlsSnapshot(runtime)
  return { ...deferralOf(controls, name), nowMs: controls.nowMs }
}

/**
 * The failures that a rerun of the family concerns, including those of blocked jobs. Jobs with a
 * requested rerun count too, or old failures would become the incident after its repair.
 */
export function failuresOf(name: string, jobs: readonly JobReport[]): FamilyFailures | undefined {
  const failures = failedJobs(name, jobs).map((job) => ({ job }))
  return failures.length > 0 ? summarizeFailures(name, failures) : undefined
}

function failedJobs(name: string, jobs: readonly JobReport[]): JobReport[] {
  return jobs.filter((job) => job.family === name && job.failed && jobProblem(job))
}

/** It reads the jobs again, because runs may have been interrupted since the rerun was suggested. */
export async function readRerunCaution(
  holdfast: Holdfast,
  name: string,
  since: number,
): Promise<string | undefined> {
  const jobs = failedJobs(name, await holdfast.jobs({ prefix: `${name}:` }))
  return cautionBeforeRerun(countInterrupted(jobs, since))
}

/** The step that must precede a resumption, unless all failed ticks of the incident have a request. */
export function rerunBeforeResuming(
  name: string,
  jobs: readonly JobReport[],
): { readonly action: SuggestedAction; readonly advice: string } | undefined {
  const failures = failuresOf(name, jobs)
  if (!failures?.unrequested) return undefined
  const action = { action: 'retry-family', name, since: failures.since } as const
  const sentences = [describeRetryFirst(failures.unrequested), cautionBeforeRerun(failures)]
  return { action, advice: sentences.filter(Boolean).join(' ') }
}
