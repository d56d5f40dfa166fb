import { type Deadlock, parseWaitInfo } from '../contract/deadlock.ts'
import { type Notice, noticeLocks, parseNotice } from '../contract/notice.ts'
import { parseOwnerInfo } from '../contract/owner-info.ts'
import type { LockReport, WaiterReport } from '../contract/report.ts'
import { findCycles, toDeadlock } from '../deadlock/wait-graph.ts'
import type { Runtime } from '../runtime/runtime.ts'
import { groupBy } from '../util/graph.ts'

/** The latest notice of each Holdfast. */
export async function readNotices({ engine, requests }: Runtime): Promise<Notice[]> {
  const states = await Promise.all(
    // A user whose permissions cover only some names can still read those.
    noticeLocks(engine).names.map((name) =>
      requests.withRetry(() => engine.inspect(name)).catch(() => null),
    ),
  )
  const holders = states.flatMap((state) => state?.holders ?? [])
  const notices = holders.sort((a, b) => b.heldMs - a.heldMs).flatMap(parseNotice)
  return [...new Map(notices.map((notice) => [notice.source, notice])).values()]
}

/** Adds the calls that wait inside their processes. */
export function withLocalWaiters(
  locks: readonly LockReport[],
  notices: readonly Notice[],
): LockReport[] {
  const groups = notices.flatMap(({ local, source: _source, suspects: _suspects, ...about }) =>
    local.map(({ lock: name, count, waitedMs }) => ({ name, group: { about, count, waitedMs } })),
  )
  const byLock = groupBy(groups, ({ name }) => [name])
  return locks.map((lock) => {
    const localWaiters = byLock.get(lock.name)?.map(({ group }) => group)
    if (localWaiters === undefined) return lock
    const waiting = localWaiters.reduce((sum, { count }) => sum + count, lock.waiting)
    return { ...lock, waiting, localWaiters }
  })
}

/** The calls that may hold leases from `acquire`, by the lock that they wait for. */
function suspectsOf(notices: readonly Notice[]): Map<string, WaiterReport[]> {
  const suspects = new Map<string, WaiterReport[]>()
  for (const { lock, identity, permits, about } of notices.flatMap((each) => each.suspects)) {
    const waiter = { identity, permits, about: parseOwnerInfo(about), ...parseWaitInfo(about) }
    suspects.set(lock, [...(suspects.get(lock) ?? []), waiter])
  }
  return suspects
}

/**
 * The further cycles that exist if the suspects hold the leases that they list. No second read is
 * needed, because a suspect and its leases have existed together for seconds.
 */
export function inferDeadlocks(
  locks: readonly LockReport[],
  notices: readonly Notice[],
  known: readonly Deadlock[],
  fifo: boolean,
): Deadlock[] {
  const suspects = suspectsOf(notices)
  if (suspects.size === 0) return []
  const deadlocked = new Set(known.flatMap((deadlock) => deadlock.locks))
  const assumed = locks
    .filter(({ name }) => !deadlocked.has(name))
    .map((lock) => ({ ...lock, waiters: lock.waiters.concat(suspects.get(lock.name) ?? []) }))
  return findCycles(assumed, fifo)
    .filter((cycle) => cycle.some(({ lock, waiter }) => suspects.get(lock.name)?.includes(waiter)))
    .map((cycle) => ({ ...toDeadlock(cycle), possible: true, inferred: true }))
}
