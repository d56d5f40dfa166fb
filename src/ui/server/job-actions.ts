import type {
  CancelPendingRunsResult,
  Holdfast,
  JobReport,
  PauseJobResult,
  RunJobOptions,
  RunJobResult,
} from '../../index.ts'
import { isExternal, type JobAction, type JobActionReply } from '../protocol/job-actions.ts'

type Result = RunJobResult | PauseJobResult | CancelPendingRunsResult

export function performJobAction(
  holdfast: Holdfast,
  action: JobAction,
  name: string,
  options: Omit<RunJobOptions, 'retryFailed'> = {},
): Promise<Result> {
  if (action === 'cancel') return holdfast.cancelPendingRuns(name)
  if (action === 'pause') return holdfast.pauseJob(name)
  if (action === 'resume') return holdfast.resumeJob(name)
  return holdfast.runJob(name, { ...options, retryFailed: action === 'retry-failed' })
}

/** With `job`, the reply says when a job with an external trigger will serve a request. */
export function describeJobAction(
  action: JobAction,
  result: Result,
  job?: JobReport,
): JobActionReply {
  const { status, ignoredBy: old } = result
  const run = 'run' in result ? result.run : undefined
  const state = action === 'pause' ? 'paused' : 'active'
  const external = isExternal(job) && "The run starts at the next call of the job's trigger."
  const replies: Record<Result['status'], readonly [JobActionReply['outcome'], string]> = {
    started: ['done', `The run has started${run ? ` in process ${run.pid} on ${run.host}` : ''}.`],
    queued: ['done', external || "The job's lock is held, so the run starts once it is released."],
    pending: [
      'pending',
      external ||
        'No process has started the run. It starts as soon as one that schedules this job is up.',
    ],
    changed: ['done', `The job is now ${state}.`],
    unchanged: ['done', `The job was already ${state}.`],
    cancelled:
      action === 'cancel'
        ? ['done', 'The pending runs were cancelled.']
        : ['refused', 'The run was cancelled before it started.'],
    none: ['done', 'The job has no pending retry or request.'],
    'not-failed': ['refused', 'The job has no failed tick to rerun.'],
    unknown: ['refused', 'No job has this name.'],
    'once-per': ['refused', 'A job of oncePer or --once-per has no controls.'],
  }
  const [outcome, message] = replies[status]
  const version =
    action === 'cancel'
      ? '0.2.0 or older, which ignores cancellations'
      : '0.1.0, which ignores pauses and requested runs'
  const warning =
    old &&
    `Process ${old.pid} on ${old.host} ran the latest tick with Holdfast ${version}. Upgrade it.`
  return { outcome, message, warning }
}
