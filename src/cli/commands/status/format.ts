import { type Context, commandOf } from '../../../core/status/advice.ts'
import { isExpected } from '../../../core/status/blockers.ts'
import type { Command } from '../../../core/status/command.ts'
import { groupProblems } from '../../../core/status/groups.ts'
import { isElection } from '../../../core/status/problems.ts'
import type { ContendedLock, StatusReport } from '../../../index.ts'
import { describePending } from '../../common/job-format.ts'
import { holderToJson } from '../../common/lock-format.ts'
import {
  describeHold,
  formatProblem,
  formatWait,
  type Hold,
  indent,
  LIST_JOBS,
  LIST_WAITS,
  type Sections,
  totalWaiting,
} from '../../common/problem-format.ts'
import { recoveryToJson } from '../../common/recovery-format.ts'
import { count } from '../../terminal/text.ts'

const MAX_JSON_HOLDS = 100
const LIST_HOLDS: Command = { name: 'list', options: [['sort', 'held']] }

export function statusToJson(report: StatusReport, sections: Sections): object {
  const { location, recovery, locks, deadlocks, contended, jobs, jobsError } = report
  return {
    location,
    problems: report.problems.map((problem) => {
      const { type, title, names, ageMs, cause, advice } = problem
      const lines = formatProblem(problem, contended).map((line) => line.trim())
      const remedy = commandOf(problem)
      const command = remedy && sections.command(remedy, location)
      return { type, title, names, message: lines.join('; '), ageMs, cause, advice, command }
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

export function formatStatus(
  report: StatusReport,
  location: string,
  sections: Sections,
  context?: Context,
): string[] {
  const { problems, locks, contended, jobs, jobsError } = report
  const section = <T>(title: string, items: T[], format: (item: T) => string[], more: Command) =>
    sections.list(title, items, (item) => sections.wrap(format(item)), more)
  const listed = new Set(problems.flatMap(({ names }) => names))
  const waits = contended.filter((lock) => !isElection(lock) && !listed.has(lock.name))
  const isBehindJob = ({ rootBlocker }: ContendedLock): boolean => isExpected(rootBlocker)
  const holds = oldestHolds({ locks: locks.filter((lock) => !isElection(lock)) })
  const paused = jobs.filter((job) => job.paused)
  const causes = groupProblems(problems).length
  const shared = causes < problems.length ? `, with ${count(causes, 'cause')}` : ''
  const summary = [
    `Engine    ${location}`,
    `Problems  ${problems.length || 'none found'}${shared}`,
    `Locks     ${locks.length} in use, ${count(totalWaiting(report), 'waiter')}`,
    `Jobs      ${jobsError === undefined ? `${jobs.length} recorded` : `not checked: ${jobsError}`}`,
  ]
  return [
    ...sections.wrap(summary, 0),
    ...sections.problems(report, context),
    ...section(
      'Paused jobs',
      paused,
      (job) => [job.name, ...describePending(job).map(indent)],
      LIST_JOBS,
    ),
    ...section('Waits behind running jobs', waits.filter(isBehindJob), formatWait, LIST_WAITS),
    ...section(
      'Short waits',
      waits.filter((lock) => !isBehindJob(lock)),
      formatWait,
      LIST_WAITS,
    ),
    ...section('Oldest holds', holds, (hold) => [describeHold(hold)], LIST_HOLDS),
  ]
}

/** Omits cooldowns, which have no holder. */
function oldestHolds({ locks }: Pick<StatusReport, 'locks'>): Hold[] {
  return locks
    .flatMap(({ name, holders }) => holders.map((holder) => ({ name, holder })))
    .filter(({ holder }) => holder.identity !== '')
    .sort((a, b) => b.holder.heldMs - a.holder.heldMs)
}
