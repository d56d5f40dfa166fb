/** Turns the suggested actions, which `holdfast status` prints as commands, into buttons. */
import type { Command } from '../../core/status/command.ts'
import type { JobReport } from '../../index.ts'
import type { Repair, Rerun, RootBlocker } from '../protocol/views.ts'

/** Each missed tick takes its own request, and every poll of the overview carries them. */
const MAX_REQUESTS = 100

/** `jobs` are those of the problem or its group, and `root` is their root blocker. */
export function toRepair(
  commands: readonly Command[],
  jobs: readonly JobReport[],
  prefix: string,
  root?: RootBlocker,
): Repair | undefined {
  const [first] = commands
  if (first?.action === 'release') {
    const { name } = first
    if (!name.startsWith(prefix)) return undefined
    if (root?.type === 'holder') return { action: 'release', name, holder: root.holder }
    const { runs, checkedAt } = jobs.find((job) => job.name === name) as JobReport
    const { fence, host, pid, startedAt } = runs[0] as JobReport['runs'][number]
    const holder = { fence, process: `${host}:${pid}`, heldMs: checkedAt - startedAt }
    return { action: 'release', name, holder, isRun: true }
  }
  const action = first?.action
  if (action !== 'run-now' && action !== 'retry-failed') return undefined
  // A job stays a problem until its request has run, and must not keep the others off the list.
  const pending = new Set(jobs.flatMap(({ name, requested }) => (requested[0] ? name : [])))
  const requests = commands
    .flatMap(toRequest)
    .sort((a, b) => Number(pending.has(a.job)) - Number(pending.has(b.job)))
    .slice(0, MAX_REQUESTS)
  return { action, requests, total: requests[0]?.ifError ? jobs.length : requests.length }
}

function toRequest(command: Command): Rerun['requests'] {
  if ('ifError' in command) return [{ job: command.name, ifError: command.ifError }]
  return 'ifTick' in command ? [{ job: command.name, ifTick: command.ifTick }] : []
}
