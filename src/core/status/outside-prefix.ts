/** The locks and jobs that a name prefix hides, but that explain what it shows. */

import { list } from '../admin/inspection.ts'
import { type LocksAndDeadlocks, readLocks, scan } from '../admin/scan.ts'
import { isUnreadable, type UnreadableNames } from '../contract/failures.ts'
import type { HolderReport, LockReport, WaiterReport } from '../contract/report.ts'
import { type JobReport, type JobRuns, listJobs, readRuns } from '../jobs/reports.ts'
import { BATCH_SIZE } from '../jobs/stored-jobs.ts'
import type { StatusOptions } from '../options/options.ts'
import type { Runtime } from '../runtime/runtime.ts'
import { groupBy, traverse } from '../util/graph.ts'
import { isLongRun } from './advice.ts'
import type { WaitEdge } from './blockers.ts'
import { type HoldLimits, oldLeases } from './long-holds.ts'
import type { AnyProblem } from './problems.ts'
import { hasWaited } from './runs.ts'

/** A prefix is meant to limit the load, so a stuck lock leads to no more reads than this. */
export const MAX_HIDDEN_LOCKS = 1000

export interface Limits {
  readonly longWaitMs: number
  readonly limitOf: HoldLimits
}

export interface Surroundings {
  /** The scanned locks together with the related ones, if there are any. */
  readonly extended?: LocksAndDeadlocks | undefined
  /** The hidden mutexes that may be those of a job that holds an old lease. */
  readonly possibleJobs?: readonly string[]
  /** Replaces `possibleJobs` if the hidden mutexes were not read. */
  readonly allJobs?: readonly JobRuns[]
  /** Set if a holder may be waiting for a lock that was not read. */
  readonly isPartial?: true
}

/**
 * Only a waiter records what its task holds, so finding what a holder waits for takes a scan. That
 * is done only if `locks` alone show `problems`, or a run is unusually long.
 */
export async function readSurroundings(
  runtime: Runtime,
  { locks, problems }: { locks: readonly LockReport[]; problems: readonly AnyProblem[] },
  jobs: readonly JobReport[],
  { prefix, signal }: StatusOptions,
  { limitOf }: Limits,
): Promise<Surroundings | undefined> {
  if (!prefix) return undefined
  const runs = new Set(jobs.filter(isLongRun).map((job) => job.runs[0]?.identity))
  const stuck = problems.flatMap(({ names }) => names)
  if (runs.size === 0 && stuck.length === 0) return undefined
  const longHeld = new Set(problems.flatMap((each) => ('hold' in each ? each.names : [])))
  const old = locks.flatMap((lock) => (longHeld.has(lock.name) ? oldLeases(lock, limitOf) : []))
  // A lease that records no job may belong to any run in its process.
  const processes = new Set(old.filter(({ holds }) => !holds).map(processOf))
  const reading =
    runs.size > 0
      ? scan(runtime, { signal }).then((all) => all.locks)
      : readFew(runtime, locks, signal)
  // Permissions may cover only the prefix.
  const all = await reading.catch(() => undefined)
  if (all === undefined) {
    if (processes.size === 0) return { isPartial: true }
    const allJobs = await listJobs(runtime, {}, { unreadable: new Map() }).catch(() => [])
    return { isPartial: true, allJobs }
  }

  const isOfRun = ({ holds }: HolderReport | WaiterReport): boolean =>
    holds?.some(({ identity }) => runs.has(identity)) === true
  const ofRuns = all.filter(({ holders, waiters }) => [...holders, ...waiters].some(isOfRun))
  const waits = all.flatMap(({ name: waitsFor, waiters }) =>
    waiters.flatMap(({ holds = [] }) => holds.map(({ name: lock }) => ({ lock, waitsFor }))),
  )
  const known = new Set(locks.map(nameOf))
  const names = new Set([...known, ...followWaits([...stuck, ...ofRuns.map(nameOf)], waits)])
  const mutexes = all.filter(
    ({ kind, holders }) =>
      kind === 'mutex' && holders.some((each) => processes.has(processOf(each))),
  )
  return {
    extended: names.size > known.size ? await readExactly(runtime, names, signal) : undefined,
    possibleJobs: mutexes.map(nameOf),
  }
}

/** The named locks and their deadlocks, without the locks whose holders only wait for them too. */
async function readExactly(
  runtime: Runtime,
  names: ReadonlySet<string>,
  signal: AbortSignal | undefined,
): Promise<LocksAndDeadlocks> {
  const read = await readLocks(runtime, [...names], signal)
  const deadlocks = read.deadlocks.filter(({ locks }) => locks.some((name) => names.has(name)))
  const kept = new Set([...names, ...deadlocks.flatMap(({ locks }) => locks)])
  return { ...read, locks: read.locks.filter(({ name }) => kept.has(name)), deadlocks }
}

/**
 * Keeps the problem of a lock that was not `scanned` only if another problem leads to it, or a long
 * wait by the holder of a scanned lock.
 */
export function withoutUnrelated(
  problems: readonly AnyProblem[],
  scanned: readonly LockReport[],
  { locks, edges }: { locks: readonly LockReport[]; edges: readonly WaitEdge[] },
  { longWaitMs }: Limits,
): AnyProblem[] {
  const own = new Set(scanned.map(nameOf))
  const added = new Set(locks.map(nameOf).filter((name) => !own.has(name)))
  const isOutside = (problem: AnyProblem): boolean =>
    ('lock' in problem || 'deadlock' in problem) && problem.names.every((name) => added.has(name))
  const isDelayed = (waiter: WaiterReport): boolean =>
    hasWaited(waiter, longWaitMs) && waiter.holds?.some(({ name }) => own.has(name)) === true
  const starts = [
    ...problems.flatMap((each) => (isOutside(each) ? [] : each.names)),
    ...locks.filter(({ waiters }) => waiters.some(isDelayed)).map(nameOf),
  ]
  const related = followWaits(starts, edges)
  return problems.filter((each) => !isOutside(each) || each.names.some((name) => related.has(name)))
}

/** Every lock, unless more than `MAX_HIDDEN_LOCKS` are not among the `known` ones. */
async function readFew(
  runtime: Runtime,
  known: readonly LockReport[],
  signal: AbortSignal | undefined,
): Promise<LockReport[] | undefined> {
  const seen = new Set(known.map(({ name }) => name))
  const hidden = new Set<string>()
  let cursor: string | undefined
  do {
    signal?.throwIfAborted()
    const page = await list(runtime, { limit: MAX_HIDDEN_LOCKS, cursor })
    for (const name of page.names) if (!seen.has(name)) hidden.add(name)
    if (hidden.size > MAX_HIDDEN_LOCKS) return undefined
    cursor = page.cursor
  } while (cursor !== undefined)
  return [...known, ...(await readLocks(runtime, [...hidden], signal)).locks]
}

/** `starts`, the locks that their holders wait for, and so on. */
function followWaits(
  starts: readonly string[],
  waits: readonly Pick<WaitEdge, 'lock' | 'waitsFor'>[],
): Set<string> {
  const byLock = groupBy(waits, ({ lock }) => [lock])
  const awaited = new Map([...byLock].map(([lock, each]) => [lock, each.map((w) => w.waitsFor)]))
  const seen = new Set<string>()
  return new Set(starts.flatMap((name) => traverse(name, awaited, seen)))
}

function nameOf({ name }: LockReport): string {
  return name
}

function processOf({ about: { host, pid } }: HolderReport): string {
  return `${host} ${pid}`
}

/** The hidden jobs that may hold or await a contended or long-held lock. */
export async function readHiddenJobs(
  runtime: Runtime,
  locks: readonly LockReport[],
  possibleJobs: readonly string[],
  unreadable: UnreadableNames,
  { prefix = '' }: StatusOptions,
  { longWaitMs, limitOf }: Limits,
): Promise<JobRuns[]> {
  const queued = locks.filter(({ waiting }) => waiting > 0)
  const calls = queued.flatMap(({ holders, waiters }) => [
    ...holders,
    ...waiters.filter((each) => hasWaited(each, longWaitMs)),
  ])
  const old = locks.flatMap((lock) => oldLeases(lock, limitOf))
  const enclosing = [...calls, ...old].flatMap(({ holds = [] }) => holds)
  const names = new Set([...[...enclosing, ...queued].map(({ name }) => name), ...possibleJobs])
  const hidden = [...names].filter((name) => !name.startsWith(prefix))
  const read = async (name: string): Promise<JobRuns[]> => {
    // Permissions may cover only the prefix.
    const job = await readRuns(runtime, name).catch((error: unknown) => {
      if (isUnreadable(error)) unreadable.set(name, error)
    })
    return job ? [job] : []
  }
  const jobs: JobRuns[] = []
  while (hidden.length > 0) {
    jobs.push(...(await Promise.all(hidden.splice(0, BATCH_SIZE).map(read))).flat())
  }
  return jobs
}
