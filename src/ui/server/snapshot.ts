/**
 * Converts a status report into what the browser may see. Fields are copied by name: an identity
 * lets its bearer release the lease, and a foreign key's value may be a secret.
 */
import { groupBy } from '../../core/util/graph.ts'
import type {
  ContendedLock,
  Deadlock,
  HolderReport,
  JobReport,
  LockReport,
  OwnerInfo,
  StatusReport,
  WaiterReport,
} from '../../index.ts'
import {
  type DeadlockStep,
  type Holder,
  type Job,
  LOCK_STATES,
  type LockState,
  type LockSummary,
  type Owner,
  type Views,
  type Waiter,
} from '../protocol/views.ts'

export interface Lock {
  readonly summary: LockSummary
  readonly holders: readonly Holder[]
  readonly waiters: readonly Waiter[]
}

export type ProcessEntry = Views['process']['items'][number]

export interface Snapshot {
  /** By name, most urgent first. */
  readonly locks: ReadonlyMap<string, Lock>
  readonly processes: ReadonlyMap<string, readonly ProcessEntry[]>
  readonly deadlocks: readonly (readonly DeadlockStep[])[]
  readonly recovery: Views['overview']['recovery']
  /** Failed and overdue jobs first. */
  readonly jobs: readonly Job[]
  readonly jobsError: string | undefined
}

export function toSnapshot(status: StatusReport, longWaitMs: number): Snapshot {
  const deadlocked = new Set(status.deadlocks.flatMap(({ locks }) => locks))
  const contended = new Map(status.contended.map((lock) => [lock.name, lock]))
  // Unlike a waiter's own record, the edges omit leases that have ended since it began to wait.
  const edges = groupBy(status.edges, ({ waiter }) => [waiter])
  const toWaiter = ({ identity, about, permits, waitedMs }: WaiterReport): Waiter => {
    const holds = [...new Set(edges.get(identity)?.map(({ lock }) => lock))]
    return { permits, waitedMs, holds, ...toOwner(about) }
  }
  const locks = status.locks.map((report): Lock => {
    const queue = contended.get(report.name)
    const holders = report.holders.toSorted((a, b) => b.heldMs - a.heldMs).map(toHolder)
    const state = deadlocked.has(report.name)
      ? 'deadlocked'
      : stateOf(report, holders, queue, longWaitMs)
    return {
      summary: summarize(report, state, holders, queue),
      holders,
      waiters: report.waiters.map(toWaiter),
    }
  })
  locks.sort((a, b) => LOCK_STATES.indexOf(a.summary.state) - LOCK_STATES.indexOf(b.summary.state))
  const entries = locks.flatMap(({ summary: { name, state }, holders, waiters }) =>
    [...holders, ...waiters].map((entry) => ({ lock: name, state, entry })),
  )
  return {
    locks: new Map(locks.map((lock) => [lock.summary.name, lock])),
    processes: groupBy(entries, ({ entry }) =>
      entry.process === undefined ? [] : [entry.process],
    ),
    deadlocks: status.deadlocks.map(toSteps),
    recovery: status.recovery,
    jobs: status.jobs.map(toJob).sort((a, b) => Number(isUnhealthy(b)) - Number(isUnhealthy(a))),
    jobsError: status.jobsError && safeMessage(status.jobsError),
  }
}

export function isUnhealthy({ failed, overdue }: Job): boolean {
  return failed || overdue
}

/** The candidates of an election are meant to wait indefinitely. */
export function hasBlockedWaiters({
  kind,
  waiting,
}: Pick<LockSummary, 'kind' | 'waiting'>): boolean {
  return waiting > 0 && kind !== 'election'
}

/** A custom engine or a user's client may put its connection string into an error. */
export function safeMessage(error: unknown): string {
  return (error instanceof Error ? error.message : String(error))
    .replace(/:\/\/\S*@/g, '://…@')
    .replace(/(password|auth|token)=('[^']*'|[^\s&]+)/gi, '$1=…')
}

export function toHolder({
  ours,
  identity,
  about,
  fence,
  permits,
  heldMs,
  ttlMs,
}: HolderReport): Holder {
  const type = !ours ? 'foreign' : identity === '' ? 'cooldown' : 'lease'
  return {
    type,
    fence,
    permits,
    heldMs: heldMs || undefined,
    ttlMs: Number.isFinite(ttlMs) ? ttlMs : undefined,
    ...toOwner(type === 'lease' ? about : {}),
  }
}

function toOwner({ host = 'unknown', pid, label, callSite, owner }: OwnerInfo): Owner {
  if (owner !== undefined) return { process: `owner ${owner}`, label, callSite }
  return { process: pid === undefined ? undefined : `${host}:${pid}`, label, callSite }
}

function stateOf(
  report: LockReport,
  holders: readonly Holder[],
  queue: ContendedLock | undefined,
  longWaitMs: number,
): LockState {
  if (report.recovery) return 'recovering'
  if (hasBlockedWaiters(report)) {
    // If the engine reports no waiting times, the age of the latest grant shows a stalled queue.
    const sinceGrantMs = holders.at(-1)?.heldMs ?? 0
    return (queue?.longestWaitMs ?? sinceGrantMs) >= longWaitMs ? 'long-wait' : 'contended'
  }
  return holders.every(({ type }) => type === 'cooldown') ? 'cooldown' : 'held'
}

function summarize(
  { name, kind, capacity, waiting, recovery }: LockReport,
  state: LockState,
  holders: readonly Holder[],
  queue: ContendedLock | undefined,
): LockSummary {
  const root = queue?.rootBlocker ?? undefined
  return {
    name,
    kind,
    capacity,
    state,
    waiting,
    oldestHolder: holders[0],
    holderCount: holders.length,
    longestWaitMs: queue?.longestWaitMs ?? undefined,
    rootBlocker: root?.type === 'holder' ? { ...root, holder: toHolder(root.holder) } : root,
    recoveryMs: recovery?.remainingMs,
  }
}

function toSteps({ participants }: Deadlock): DeadlockStep[] {
  return participants.map(({ about, holds, waitsFor }) => ({ holds, waitsFor, ...toOwner(about) }))
}

function toJob({
  name,
  schedule,
  failed,
  overdue,
  nextTick,
  checkedAt,
  skipped,
  runs,
}: JobReport): Job {
  return {
    name,
    schedule,
    failed,
    overdue,
    nextTick,
    checkedAt,
    skipped,
    runs: runs.map(({ tick, attempt, startedAt, durationMs, outcome, host, pid, error }) => ({
      tick,
      attempt,
      startedAt,
      durationMs,
      outcome,
      process: `${host}:${pid}`,
      error: error && safeMessage(error),
    })),
  }
}
