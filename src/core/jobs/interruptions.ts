import { INTERRUPTED_ADVICE, quote } from '../contract/errors.ts'
import type { Runtime } from '../runtime/runtime.ts'
import type { Warning } from '../warnings/log.ts'
import type { History, JobRun } from './history.ts'
import { lastAttempt, runsToRetry } from './owed.ts'

/** Logs each killed run that a write has given up, so that only the process that wrote reports it. */
export function warnOfInterruptions(
  runtime: Runtime,
  name: string,
  before: History | undefined,
  after: History | undefined,
): void {
  if (before === undefined || after === undefined) return
  for (const { identity, tick, host, pid } of unsettled(before.runs)) {
    const run = lastAttempt(after.runs, tick)
    // A process that recorded the end of its run has also reported it.
    if (run?.identity !== identity || run.durationMs !== undefined) continue
    if (unsettled(after.runs).includes(run)) continue
    runtime.warn({
      code: 'job-interrupted',
      // An outage can interrupt thousands of rows, so their family shares the limit.
      subject: after.row?.family ?? name,
      seen: `${describeRun(name, tick)} was interrupted: process ${pid} on ${host} died, lost its lease or exceeded maxHoldMs.`,
      endangers: 'Its work may be incomplete, and it will not be retried.',
      advice: INTERRUPTED_ADVICE,
    })
  }
}

/** For a write in which `trimRuns` had no room for a run that was owed a retry. */
export function droppedRetryWarning(name: string, tick: number, { row }: History): Warning {
  return {
    code: 'job-missed',
    subject: `${row?.family ?? name} history`,
    seen: `${describeRun(name, tick)} will not be retried, because the job's history is full of pending retries.`,
    endangers: 'Further retries may be dropped too, and at most ten an hour are logged.',
    advice: 'Call runJob() less often while the job is failing, or lower retries or retryDelayMs.',
  }
}

export function describeRun(name: string, tick: number): string {
  // oxlint-disable-next-line no-restricted-globals -- It formats a stored time, and reads no clock.
  return `The run of job ${quote(name)} for ${new Date(tick).toJSON()}`
}

/** The runs that may still succeed, themselves or through a retry. */
function unsettled(runs: readonly JobRun[]): JobRun[] {
  return [...runs.filter(({ outcome }) => outcome === 'running'), ...runsToRetry(runs)]
}
