import type { Holdfast, PauseJobResult, RunJobOptions, RunJobResult } from '../../index.ts'
import type { JobAction, JobActionReply } from '../protocol/job-actions.ts'

type Result = RunJobResult | PauseJobResult

export function performJobAction(
  holdfast: Holdfast,
  action: JobAction,
  name: string,
  options: Omit<RunJobOptions, 'retryFailed'> = {},
): Promise<Result> {
  if (action === 'pause') return holdfast.pauseJob(name)
  if (action === 'resume') return holdfast.resumeJob(name)
  return holdfast.runJob(name, { ...options, retryFailed: action === 'retry-failed' })
}

export function describeJobAction(action: JobAction, result: Result): JobActionReply {
  const { status, ignoredBy: old } = result
  const run = 'run' in result ? result.run : undefined
  const state = action === 'pause' ? 'paused' : 'active'
  const replies: Record<Result['status'], readonly [JobActionReply['outcome'], string]> = {
    started: ['done', `The run has started${run ? ` in process ${run.pid} on ${run.host}` : ''}.`],
    queued: ['done', "The job's lock is held, so the run starts once it is released."],
    pending: [
      'pending',
      'No process has started the run. It starts as soon as one that schedules this job is up.',
    ],
    changed: ['done', `The job is now ${state}.`],
    unchanged: ['done', `The job was already ${state}.`],
    cancelled: ['refused', 'The request was cancelled before it started.'],
    'not-failed': ['refused', 'The job has no failed tick to rerun.'],
    unknown: ['refused', 'No job has this name.'],
    'once-per': ['refused', 'A job of oncePer or --once-per has no controls.'],
  }
  const [outcome, message] = replies[status]
  const warning =
    old &&
    `Process ${old.pid} on ${old.host} ran the latest tick with Holdfast 0.1.0, ` +
      'which ignores pauses and requested runs. Upgrade it.'
  return { outcome, message, warning }
}
