/** Turns the commands that `holdfast status` prints into buttons with the same conditions. */
import type { Command } from '../../core/status/command.ts'
import type { JobReport } from '../../index.ts'
import type { Repair, RootBlocker } from '../protocol/views.ts'

/** Each missed tick takes its own request, and every poll of the overview carries them. */
const MAX_REQUESTS = 100

/** `jobs` are those of the problem or its group, and `root` is their root blocker. */
export function toRepair(
  commands: readonly Command[],
  jobs: readonly JobReport[],
  root?: RootBlocker,
): Repair | undefined {
  const [first] = commands
  if (first?.name === 'release') {
    const name = first.argument as string
    if (root?.type === 'holder') return { action: 'release', name, holder: root.holder }
    const { runs, checkedAt } = jobs.find((job) => job.name === name) as JobReport
    const { fence, host, pid, startedAt } = runs[0] as JobReport['runs'][number]
    const holder = { fence, process: `${host}:${pid}`, heldMs: checkedAt - startedAt }
    return { action: 'release', name, holder, isRun: true }
  }
  const action = first?.options?.[0]?.[0]
  if (action !== 'run-now' && action !== 'retry-failed') return undefined
  // A job stays a problem until its request has run, and must not keep the others off the list.
  const pending = new Set(jobs.flatMap(({ name, requested }) => (requested[0] ? name : [])))
  const requests = commands
    .map(({ options }) => {
      const values = new Map(options as [string, string][])
      const [job, ifError] = [values.get(action) as string, values.get('if-error')]
      return ifError ? { job, ifError } : { job, ifTick: Date.parse(values.get('if-tick') ?? '') }
    })
    .sort((a, b) => Number(pending.has(a.job)) - Number(pending.has(b.job)))
    .slice(0, MAX_REQUESTS)
  return { action, requests, total: requests[0]?.ifError ? jobs.length : requests.length }
}
