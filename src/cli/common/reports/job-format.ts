import { OVERDUE_CAUSES } from '../../../core/status/advice.ts'
import type { JobReport, JobRun } from '../../../index.ts'
import { count, duration } from '../../terminal/text.ts'

/** In UTC, to the second. */
export function formatTick(time: number): string {
  return new Date(time).toISOString().replace(/\.\d+/, '')
}

export function formatDistance(time: number, { checkedAt }: JobReport): string {
  const distance = duration(Math.abs(time - checkedAt))
  return time > checkedAt ? `in ${distance}` : `${distance} ago`
}

/** The outcome of one of the job's runs, and what became of its function after a lost lease. */
export function describeOutcome(run: JobRun, { leaseLost }: JobReport): string {
  if (run.returned) return `${run.outcome}, but returned`
  return leaseLost && run.outcome === 'running' ? 'running, lease lost' : run.outcome
}

export function describeOverdue({ overdueWork: work, checkedAt }: JobReport): string[] {
  return work
    ? [`overdue by ${duration(checkedAt - work.dueAt)} (${OVERDUE_CAUSES[work.kind]})`]
    : []
}

/** The last success, and the failures since then. */
export function describeRecord(job: JobReport): string {
  const { failures, lastSuccess } = job
  const success = lastSuccess
    ? `last success ${formatDistance(lastSuccess.endedAt, job)}`
    : 'no recorded success'
  if (failures === undefined) return success
  const least = failures.capped ? 'at least ' : ''
  const first = failures.count === 1 ? ' ' : `, the first ${least}`
  return `${least}${count(failures.count, 'failure')}${first}${formatDistance(failures.since, job)}; ${success}`
}

/** One line for each request and retry that has not started. */
export function describePending(job: JobReport): string[] {
  const at = (time: number): string => `${formatTick(time)} (${formatDistance(time, job)})`
  return [
    ...job.requested.map(({ tick, requestedAt }) => {
      const what =
        tick === requestedAt
          ? 'manual run'
          : `${job.runs.some((run) => run.tick === tick) ? 'rerun' : 'run'} of ${formatTick(tick)}`
      return `Pending: ${what}, requested ${at(requestedAt)}`
    }),
    ...job.pendingRetries.map(
      ({ tick, attempt, dueAt }) =>
        `Pending: attempt ${attempt} of ${formatTick(tick)}, due ${at(dueAt)}`,
    ),
  ]
}
