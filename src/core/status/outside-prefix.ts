/** The locks and jobs that a name prefix hides, but that explain what it shows. */

import { list } from '../admin/inspection.ts'
import { type LocksAndDeadlocks, readLocks, scan } from '../admin/scan.ts'
import { isUnreadable, type UnreadableNames } from '../contract/failures.ts'
import type { HolderReport, LockReport, WaiterReport } from '../contract/report.ts'
import { type JobReport, type JobRuns, readRuns } from '../jobs/reports.ts'
import { BATCH_SIZE } from '../jobs/stored-jobs.ts'
import type { StatusOptions } from '../options/options.ts'
import type { Runtime } from '../runtime/runtime.ts'
import { groupBy, traverse } from '../util/graph.ts'
import { isLongRun } from './advice.ts'
import { type HoldLimits, oldLeases } from './long-holds.ts'
import { isElection } from './problems.ts'
import { hasWaited } from './runs.ts'

/** A prefix is meant to limit the load, so a stuck lock leads to no more reads than this. */
export const MAX_HIDDEN_LOCKS = 1000

export interface Limits {
  readonly longWaitMs: number
  readonly limitOf: HoldLimits
}

interface Surroundings {
  /** The scanned locks together with the related ones, if there are any. */
  readonly extended?: LocksAndDeadlocks | undefined
  /** The hidden mutexes that may be those of a job that holds an old lease. */
  readonly possibleJobs?: readonly string[]
  /** Set if a holder may be waiting for a lock that was not read. */
  readonly isPartial?: true
}

/**
 * Only a waiter records what its task holds, so finding what a holder waits for takes a scan. That
 * is done only if a holder would otherwise be blamed, or a run is unusually long.
 */
export async function readSurroundings(
  runtime: Runtime,
  locks: readonly LockReport[],
  jobs: readonly JobReport[],
  { prefix, signal }: StatusOptions,
  { longWaitMs, limitOf }: Limits,
): Promise<Surroundings> {
  if (!prefix) return {}
  const runs = new Set(jobs.filter(isLongRun).map((job) => job.runs[0]?.identity))
  const overLimit = (lock: LockReport): HolderReport[] =>
    limitOf(lock.name) === undefined ? [] : oldLeases(lock, limitOf)
  const hasLongWait = (lock: LockReport): boolean =>
    !isElection(lock) && lock.waiters.some((each) => hasWaited(each, longWaitMs))
  const stuck = locks.filter((lock) => hasLongWait(lock) || overLimit(lock).length > 0)
  if (runs.size === 0 && stuck.length === 0) return {}
  const reading =
    runs.size > 0
      ? scan(runtime, { signal }).then((all) => all.locks)
      : readFew(runtime, locks, signal)
  // Permissions may cover only the prefix.
  const all = await reading.catch(() => undefined)
  if (all === undefined) return { isPartial: true }

  const isOfRun = ({ holds }: HolderReport | WaiterReport): boolean =>
    holds?.some(({ identity }) => runs.has(identity)) === true
  const ofRuns = all.filter(({ holders, waiters }) => [...holders, ...waiters].some(isOfRun))
  const known = new Set(locks.map(({ name }) => name))
  const names = new Set([...known, ...followWaits([...stuck, ...ofRuns], all)])
  const processes = new Set(
    stuck.flatMap(overLimit).flatMap((each) => (each.holds ? [] : processOf(each))),
  )
  const mutexes = all.filter(
    ({ kind, holders }) =>
      kind === 'mutex' && holders.some((each) => processes.has(processOf(each))),
  )
  return {
    extended: names.size > known.size ? await readLocks(runtime, [...names], signal) : undefined,
    possibleJobs: mutexes.map(({ name }) => name),
  }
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

/** The names of `starts`, of the locks that their holders wait for, and so on. */
function followWaits(starts: readonly LockReport[], all: readonly LockReport[]): Set<string> {
  const queues = groupBy(all, ({ waiters }) =>
    waiters.flatMap(({ holds = [] }) => holds.map(({ name }) => name)),
  )
  const awaited = new Map([...queues].map(([held, each]) => [held, each.map(({ name }) => name)]))
  const seen = new Set<string>()
  return new Set(starts.flatMap(({ name }) => [...traverse(name, awaited, seen)]))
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
