import { INTERRUPTED_ADVICE, quote } from '../contract/errors.ts'
import type { Runtime } from '../runtime/runtime.ts'
import { sharedState } from '../util/copies.ts'
import type { History, JobRun } from './history.ts'
import { lastAttempt, runsToRetry } from './owed.ts'

/** A fast job that keeps exceeding `maxHoldMs` must not flood the log. */
const MAX_WARNINGS_PER_HOUR = 10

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
    if (unsettled(after.runs).includes(run) || !mayWarn(runtime, name)) continue
    runtime.warn({
      code: 'job-interrupted',
      severity: 'warning',
      seen: `${describeRun(name, tick)} was interrupted: process ${pid} on ${host} died, lost its lease or exceeded maxHoldMs.`,
      endangers: 'Its work may be incomplete, and it will not be retried.',
      advice: INTERRUPTED_ADVICE,
    })
  }
}

function mayWarn(runtime: Runtime, name: string): boolean {
  const warnedAt = sharedState(runtime, 'interruptions', () => new Map<string, number[]>())
  const now = runtime.clock.now()
  const recent = warnedAt.get(name)?.filter((at) => now - at < 3_600_000) ?? []
  warnedAt.set(name, recent)
  if (recent.length >= MAX_WARNINGS_PER_HOUR) return false
  recent.push(now)
  return true
}

export function describeRun(name: string, tick: number): string {
  // oxlint-disable-next-line no-restricted-globals -- It formats a stored time, and reads no clock.
  return `The run of job ${quote(name)} for ${new Date(tick).toJSON()}`
}

/** The runs that may still succeed, themselves or through a retry. */
function unsettled(runs: readonly JobRun[]): JobRun[] {
  return [...runs.filter(({ outcome }) => outcome === 'running'), ...runsToRetry(runs)]
}
