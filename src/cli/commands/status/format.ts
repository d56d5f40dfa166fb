import { isElection } from '../../../core/status/problems.ts'
import { groupBy } from '../../../core/util/graph.ts'
import type {
  ContendedLock,
  Deadlock,
  HolderReport,
  JobReport,
  OwnerInfo,
  Problem,
  StatusReport,
} from '../../../index.ts'
import { describeOverdue, describePending } from '../../common/job-format.ts'
import { describeOwner, holderToJson } from '../../common/lock-format.ts'
import { recoveryToJson, summarizeRecovery } from '../../common/recovery-format.ts'
import { hardWrap } from '../../terminal/layout.ts'
import type { CommandStreams } from '../../terminal/streams.ts'
import { styleFor, widthFor } from '../../terminal/style.ts'
import { count, duration, visible } from '../../terminal/text.ts'

/** Items per section, so that the report fits on one screen. */
const MAX_ITEMS = 3
const MAX_JSON_HOLDS = 100

interface Hold {
  readonly name: string
  readonly holder: HolderReport
}

export function statusToJson(report: StatusReport): object {
  const { location, recovery, locks, deadlocks, contended, jobs, jobsError } = report
  return {
    location,
    problems: report.problems.map((problem) => {
      const { type, title, names, advice } = problem
      const lines = formatProblem(problem, report).map((line) => line.trim())
      return { type, title, names, message: lines.join('; '), advice }
    }),
    recovery: recovery && recoveryToJson(recovery),
    locks: locks.length,
    waiting: totalWaiting(report),
    deadlocks,
    longestWaits: contended.map(({ rootBlocker: root, ...lock }) => ({
      ...lock,
      rootBlocker: root?.type === 'holder' ? { ...root, holder: holderToJson(root.holder) } : root,
    })),
    oldestHolds: oldestHolds(report)
      .slice(0, MAX_JSON_HOLDS)
      .map(({ name, holder }) => ({ name, ...holderToJson(holder) })),
    jobs: jobs.filter(({ failed, overdue }) => failed || overdue),
    pausedJobs: jobs.filter(({ paused }) => paused).map(({ name }) => name),
    jobsError,
  }
}

export function formatStatus(report: StatusReport, location: string, io: CommandStreams): string[] {
  const { problems, locks, contended, jobs, jobsError } = report
  const style = styleFor(io)
  const wrap = (line: string): string[] => {
    const margin = ' '.repeat(Math.min(4, line.length - line.trimStart().length))
    return hardWrap(visible(line), widthFor(io) - margin.length).map((part) => margin + part)
  }
  const section = <T>(
    title: string,
    items: readonly T[],
    format: (item: T) => string[],
    more: string,
  ): string[] =>
    items.length === 0
      ? []
      : ['', title, ...firstFew(items, format, more).map(indent).flatMap(wrap)]
  const listed = new Set(problems.flatMap(({ names }) => names))
  const waits = contended.filter((lock) => !isElection(lock) && !listed.has(lock.name))
  const holds = oldestHolds({ locks: locks.filter((lock) => !isElection(lock)) })
  const paused = jobs.filter((job) => job.paused)
  const summary = [
    `Engine    ${location}`,
    `Problems  ${problems.length || 'none found'}`,
    `Locks     ${locks.length} in use, ${count(totalWaiting(report), 'waiter')}`,
    `Jobs      ${jobsError === undefined ? `${jobs.length} recorded` : `not checked: ${jobsError}`}`,
  ]
  return [
    ...summary.flatMap(wrap),
    // Each kind has its own section, so that one cannot crowd out another.
    ...[...groupBy(problems, ({ title }) => [title])].flatMap(([title, group]) => [
      ...section(style.bad(title), group, (each) => formatProblem(each, report), 'status --json'),
      ...(group[0]?.advice ? wrap(indent(group[0].advice)) : []),
    ]),
    ...section(
      style.bold('Paused jobs'),
      paused,
      (job) => [job.name, ...describePending(job).map(indent)],
      'jobs',
    ),
    ...section(style.bold('Short waits'), waits, formatWait, 'list --waiting --sort wait'),
    ...section(style.bold('Oldest holds'), holds, formatHold, 'list --sort held'),
  ]
}

function indent(line: string): string {
  return `  ${line}`
}

function firstFew<T>(
  items: readonly T[],
  format: (item: T) => string[],
  command: string,
): string[] {
  const lines = items.slice(0, MAX_ITEMS).flatMap(format)
  const hidden = items.length - MAX_ITEMS
  return hidden > 0 ? [...lines, `… and ${hidden} more: holdfast ${command}`] : lines
}

function totalWaiting({ contended }: Pick<StatusReport, 'contended'>): number {
  return contended.reduce((sum, { waiting }) => sum + waiting, 0)
}

/** Omits cooldowns, which have no holder. */
function oldestHolds({ locks }: Pick<StatusReport, 'locks'>): Hold[] {
  return locks
    .flatMap(({ name, holders }) => holders.map((holder) => ({ name, holder })))
    .filter(({ holder }) => holder.identity !== '')
    .sort((a, b) => b.holder.heldMs - a.holder.heldMs)
}

function site({ callSite }: OwnerInfo): string {
  return callSite === undefined ? '' : ` at ${callSite}`
}

function describeQueue(waiting: number, longestMs: number | null): string {
  return `${count(waiting, 'waiter')}${longestMs ? `, longest ${duration(longestMs)}` : ''}`
}

function formatProblem(problem: Problem, { contended }: StatusReport): string[] {
  if ('recovery' in problem) return [summarizeRecovery(problem.recovery)]
  if ('deadlock' in problem) return formatDeadlock(problem.deadlock, contended)
  if ('lock' in problem) return formatWait(problem.lock)
  return 'job' in problem ? formatJob(problem.job) : [problem.error]
}

function formatDeadlock(
  { locks, participants }: Deadlock,
  queues: readonly ContendedLock[],
): string[] {
  const contended = queues.filter(({ name }) => locks.includes(name))
  const longestMs = Math.max(0, ...contended.map(({ longestWaitMs }) => longestWaitMs ?? 0))
  const owner = (about: OwnerInfo): string =>
    describeOwner({ about, identity: 'a process', permits: 1 })
  const steps = firstFew(
    participants,
    ({ about, holds, waitsFor, behind }) => {
      const queue = behind === undefined ? '' : `, queued behind ${owner(behind)}`
      return [
        `${owner(about)} holds ${holds.join(', ')} and waits for ${waitsFor}${site(about)}${queue}`,
      ]
    },
    'status --json',
  )
  return [
    `${locks.join(', ')}: ${describeQueue(totalWaiting({ contended }), longestMs)}`,
    ...steps.map(indent),
  ]
}

function describeHold({ name, holder }: Hold): string {
  const age = holder.heldMs === 0 ? '' : ` for ${duration(holder.heldMs)}`
  return `${name}, held${age} by ${describeOwner(holder)}${site(holder.about)}`
}

function formatHold(hold: Hold): string[] {
  return [describeHold(hold)]
}

function formatWait({ name, waiting, longestWaitMs, rootBlocker: root }: ContendedLock): string[] {
  const queue = `${name}: ${describeQueue(waiting, longestWaitMs)}`
  if (root === null) return [queue]
  const blocker =
    root.type === 'holder'
      ? describeHold({ name: root.lock, holder: root.holder })
      : `the ${root.type === 'deadlock' ? 'cycle of waits' : 'recovery pause'} at ${root.lock}`
  return [queue, indent(`root blocker: ${blocker}`)]
}

function formatJob(job: JobReport): string[] {
  const { name, failed, checkedAt, runs } = job
  const run = runs.find(
    ({ outcome, tick }) => outcome !== 'running' && tick === (job.failedTick ?? tick),
  )
  const problems = describeOverdue(job)
  if (runs[0]?.outcome === 'running') {
    problems.push(`running for ${duration(Math.max(0, checkedAt - runs[0].startedAt))}`)
  }
  if (failed && run)
    problems.push(`${run.outcome} on ${run.host}${run.error ? `: ${run.error}` : ''}`)
  return [`${name}: ${problems.join(', ')}`, ...describePending(job).map(indent)]
}
