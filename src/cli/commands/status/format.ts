import type {
  ContendedLock,
  Deadlock,
  HolderReport,
  JobReport,
  OwnerInfo,
  StatusReport,
} from '../../../index.ts'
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
    jobs: jobs.filter(isUnhealthy),
    jobsError,
  }
}

export function formatStatus(report: StatusReport, location: string, io: CommandStreams): string[] {
  const { recovery, locks, deadlocks, contended, jobs, jobsError } = report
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
  const unhealthy = jobs.filter(isUnhealthy)
  // A deadlock has its own section, and must not crowd out the other queues.
  const deadlocked = new Set(deadlocks.flatMap((deadlock) => deadlock.locks))
  const waits = contended.filter(({ name }) => !deadlocked.has(name))
  const queueOf = new Map(contended.map((lock) => [lock.name, lock]))
  const summary = [
    `Engine    ${location}`,
    `Recovery  ${recovery === null ? 'no pause' : summarizeRecovery(recovery)}`,
    `Locks     ${locks.length} in use, ${count(totalWaiting(report), 'waiter')}, ${count(deadlocks.length, 'deadlock')}`,
    jobsError === undefined
      ? `Jobs      ${jobs.length} recorded, ${unhealthy.length} failed or overdue`
      : `Jobs      not checked: ${jobsError}`,
  ]
  return [
    ...summary.flatMap(wrap),
    ...section(
      style.bad('Deadlocks'),
      deadlocks,
      (deadlock) => formatDeadlock(deadlock, queueOf),
      'status --json',
    ),
    ...section(style.bold('Longest waits'), waits, formatWait, 'list --waiting --sort wait'),
    ...section(style.bold('Oldest holds'), oldestHolds(report), formatHold, 'list --sort held'),
    ...section(style.bad('Failed or overdue jobs'), unhealthy, formatJob, 'jobs'),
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

function isUnhealthy({ failed, overdue }: JobReport): boolean {
  return failed || overdue
}

/** Omits cooldowns, which have no holder. */
function oldestHolds({ locks }: StatusReport): Hold[] {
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

function formatDeadlock(
  { locks, participants }: Deadlock,
  queueOf: ReadonlyMap<string, ContendedLock>,
): string[] {
  const contended = locks.flatMap((name) => queueOf.get(name) ?? [])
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
      : `${root.lock}, which is ${root.type === 'deadlock' ? 'deadlocked' : 'recovering'}`
  return [queue, indent(`root blocker: ${blocker}`)]
}

function formatJob({ name, failed, overdue, nextTick, checkedAt, runs }: JobReport): string[] {
  const run = runs.find(({ outcome }) => outcome !== 'running')
  const problems: string[] = []
  if (overdue && nextTick !== null) problems.push(`overdue by ${duration(checkedAt - nextTick)}`)
  if (failed && run)
    problems.push(`${run.outcome} on ${run.host}${run.error ? `: ${run.error}` : ''}`)
  return [`${name}: ${problems.join(', ')}`]
}
