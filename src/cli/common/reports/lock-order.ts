import type { LockReport } from '../../../index.ts'

type Order = (a: LockReport, b: LockReport) => number

/** Waiters are listed in order of arrival. */
export function longestWaitMs({ waiters, localWaiters }: LockReport): number | undefined {
  const queuedMs = waiters.find(({ waitedMs }) => waitedMs !== undefined)?.waitedMs
  if (localWaiters === undefined) return queuedMs
  return Math.max(queuedMs ?? 0, ...localWaiters.map(({ waitedMs }) => waitedMs))
}

function descending(value: (lock: LockReport) => number): Order {
  return (a, b) => value(b) - value(a)
}

const byWaiters = descending(({ waiting }) => waiting)
const byWait = descending((lock) => longestWaitMs(lock) ?? -1)

/** The values of `--sort`, for locks that are already sorted by name. */
export const LOCK_ORDERS: ReadonlyMap<string, Order> = new Map([
  ['name', () => 0],
  ['waiters', byWaiters],
  ['wait', byWait],
  [
    'held',
    descending(({ holders }) => holders.reduce((max, { heldMs }) => Math.max(max, heldMs), 0)),
  ],
])

/** Deadlocks, then recovery pauses, then the longest waits. */
export function troubledFirst(
  locks: readonly LockReport[],
  deadlocked: ReadonlySet<string>,
): LockReport[] {
  const bySeverity = descending(({ name, recovery }) =>
    deadlocked.has(name) ? 2 : recovery ? 1 : 0,
  )
  return locks.toSorted((a, b) => bySeverity(a, b) || byWait(a, b) || byWaiters(a, b))
}
