import type { Deadlock } from '../contract/deadlock.ts'
import type { Recovery } from '../contract/engine.ts'
import type { StorageLocation } from '../contract/location.ts'
import type { LockReport } from '../contract/report.ts'
import { LockReader } from '../deadlock/lock-reader.ts'
import { toDeadlock } from '../deadlock/wait-graph.ts'
import { type JobReport, listJobs } from '../jobs/reports.ts'
import type { Runtime } from '../lease/runtime.ts'
import { parseSignal, type StatusOptions } from '../options/options.ts'
import { checkObject } from '../options/validation.ts'
import { type ContendedLock, findBlockers, type WaitEdge } from './blockers.ts'
import { list } from './inspection.ts'
import { readRecovery } from './recovery.ts'

const CONCURRENT_READS = 32

/** The result of `holdfast.status`. */
export interface StatusReport {
  readonly location: StorageLocation
  readonly recovery: Recovery | null
  /** The locks in use, sorted by name, each with its whole queue. */
  readonly locks: readonly LockReport[]
  readonly deadlocks: readonly Deadlock[]
  /** The locks that have waiters, longest wait first. */
  readonly contended: readonly ContendedLock[]
  /** The holders that are waiting for a lock themselves. */
  readonly edges: readonly WaitEdge[]
  /** All recorded jobs, healthy or not. Empty if `jobsError` is set. */
  readonly jobs: readonly JobReport[]
  /** Why jobs could not be read, such as a missing permission or an engine without records. */
  readonly jobsError?: string
}

export async function readStatus(
  runtime: Runtime,
  location: StorageLocation,
  options: StatusOptions,
): Promise<StatusReport> {
  const { locks, deadlocks } = await scan(runtime, options)
  return {
    location,
    recovery: await readRecovery(runtime),
    locks,
    deadlocks,
    ...findBlockers(locks, deadlocks, runtime.engine.guarantees.fifo),
    ...(await readJobs(runtime, options)),
  }
}

/** The locks are still worth reporting if the job history is unavailable. */
async function readJobs(
  runtime: Runtime,
  { prefix }: StatusOptions,
): Promise<Pick<StatusReport, 'jobs' | 'jobsError'>> {
  try {
    return { jobs: await listJobs(runtime, { prefix }) }
  } catch (error) {
    runtime.assertOpen()
    return { jobs: [], jobsError: (error as Error).message }
  }
}

export async function readDeadlocks(runtime: Runtime, options: StatusOptions): Promise<Deadlock[]> {
  return (await scan(runtime, options)).deadlocks
}

interface LocksAndDeadlocks {
  readonly locks: LockReport[]
  readonly deadlocks: Deadlock[]
}

async function scan(runtime: Runtime, options: StatusOptions): Promise<LocksAndDeadlocks> {
  checkObject('options', options)
  const signal = parseSignal(options)
  const pages: (readonly string[])[] = []
  let cursor: string | undefined
  do {
    signal?.throwIfAborted()
    const page = await list(runtime, { prefix: options.prefix, limit: 1000, cursor })
    pages.push(page.names)
    cursor = page.cursor
  } while (cursor !== undefined)
  return await readLocks(runtime, pages.flat(), signal)
}

/** Reads the named locks and those that their waiters hold, and finds the deadlocks among them. */
export async function readLocks(
  runtime: Runtime,
  names: readonly string[],
  signal?: AbortSignal,
): Promise<LocksAndDeadlocks> {
  const reader = new LockReader(runtime, CONCURRENT_READS, signal)
  const locks = (await reader.readConnected(names)).sort((a, b) => (a.name < b.name ? -1 : 1))
  return { locks, deadlocks: (await reader.confirmedCycles(locks)).map(toDeadlock) }
}
