import { readRecovery } from '../admin/recovery.ts'
import { scan } from '../admin/scan.ts'
import type { Deadlock } from '../contract/deadlock.ts'
import type { Recovery } from '../contract/engine.ts'
import type { StorageLocation } from '../contract/location.ts'
import type { LockReport } from '../contract/report.ts'
import { type JobReport, listJobs } from '../jobs/reports.ts'
import type { Runtime } from '../lease/runtime.ts'
import type { StatusOptions } from '../options/options.ts'
import { type ContendedLock, findBlockers, type WaitEdge } from './blockers.ts'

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
  location: () => StorageLocation,
  options: StatusOptions,
): Promise<StatusReport> {
  const { locks, deadlocks } = await scan(runtime, options)
  return {
    // A lazy engine knows its address only after the first call.
    location: location(),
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
