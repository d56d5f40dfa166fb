import type { VNode } from 'preact'
import type { Job, JobRow, Run } from '../../protocol/views.ts'
import { visible } from '../lib/format.ts'
import { Badge, Empty, type Tone } from './layout.tsx'

export const OUTCOMES: Readonly<Record<Run['outcome'], readonly [Tone, string]>> = {
  running: ['info', 'Running'],
  succeeded: ['success', 'Succeeded'],
  failed: ['danger', 'Failed'],
  interrupted: ['warning', 'Interrupted'],
}

/** A later version may store an outcome that this page does not know. */
export function styleOf(outcome: Run['outcome']): readonly [Tone, string] {
  return Object.hasOwn(OUTCOMES, outcome) ? OUTCOMES[outcome] : ['neutral', visible(`${outcome}`)]
}

/** The time so far, if the run is in progress. */
export function durationOf(
  run: NonNullable<JobRow['lastRun']>,
  { checkedAt }: Job | JobRow,
): number | undefined {
  return run.outcome === 'running' ? Math.max(0, checkedAt - run.startedAt) : run.durationMs
}

export function Outcome({ outcome, returned }: Pick<Run, 'outcome' | 'returned'>): VNode {
  const [tone, text] = styleOf(outcome)
  return <Badge tone={tone}>{returned ? `${text}, but returned` : text}</Badge>
}

export function JobState({ job }: { job: Job | JobRow }): VNode {
  const { failed, overdue, paused } = job
  const run = 'runs' in job ? job.runs[0] : job.lastRun
  if (job.offSince !== undefined && run?.outcome !== 'running') {
    return <Badge tone="neutral">{paused ? 'Off and paused' : 'Off'}</Badge>
  }
  // A success says nothing about a job that is overdue, or that has another failed tick.
  const isOutdated = (overdue || failed) && run?.outcome === 'succeeded'
  return (
    <span class="badges">
      {paused && <Badge tone="neutral">Paused</Badge>}
      {job.deferredAt !== undefined && <Badge tone="neutral">Deferred</Badge>}
      {run ? (
        !isOutdated && <Outcome outcome={run.outcome} returned={run.returned} />
      ) : (
        <Badge tone="neutral">Not run yet</Badge>
      )}
      {job.leaseLost && <Badge tone="warning">Lease lost</Badge>}
      {failed && isOutdated && <Outcome outcome="failed" />}
      {failed && run?.outcome === 'running' && <Badge tone="danger">Previous run failed</Badge>}
      {overdue && <Badge tone="warning">Overdue</Badge>}
    </span>
  )
}

export function NoJobs({ unavailable }: { unavailable: string | undefined }): VNode {
  if (unavailable) return <Empty title="Job history is unavailable">{unavailable}</Empty>
  return (
    <Empty title="No jobs found">
      Jobs of <code>schedule</code>, <code>runTick</code> and <code>holdfast run</code> appear here.
    </Empty>
  )
}
