import type { LockReport, WaiterReport } from '../contract/report.ts'

/**
 * Whether work that holds no lease may still return to the lock, so that it must not be treated as
 * ended. During a recovery pause, a holder can reclaim its lease. A job's run queues a stand-in
 * instead, whose pause depends on its own TTL and can outlast the one that the reader sees.
 */
export function mayReturn(
  lock: LockReport | null,
  isWork: (standIn: WaiterReport) => boolean,
): boolean {
  if (lock === null) return false
  if (lock.recovery !== undefined) return true
  return lock.waiters.some((waiter) => waiter.about.standsInFor !== undefined && isWork(waiter))
}
