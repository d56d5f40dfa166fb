import type { Deadlock, DeadlockParticipant } from '../contract/deadlock.ts'
import { workOf } from '../contract/owner-info.ts'
import type { HolderReport, LockReport, WaiterReport } from '../contract/report.ts'
import { groupBy, stronglyConnected } from '../util/graph.ts'

/** Bounds the CPU time of choosing a victim, because each trial repeats the detection. */
const MAX_VICTIM_TRIALS = 16

interface Holding {
  readonly lock: LockReport
  readonly holder: HolderReport
}

/** A waiter in the wait-for graph. */
export interface Wait {
  readonly lock: LockReport
  readonly waiter: WaiterReport
  /** The leases of its task that still exist. */
  readonly holds: readonly Holding[]
  /** Of this waiter and those that it cannot overtake, the one with the least headroom. */
  readonly bottleneck: WaiterReport
}

/** The waits of one deadlock. */
export type Cycle = readonly Wait[]

/** How many permits may stay taken without blocking the waiter. */
function headroom(lock: LockReport, waiter: WaiterReport): number {
  return (waiter.capacity ?? lock.capacity) - waiter.permits
}

/** The quorum engine, which is not FIFO, may store an entry with its last four digits replaced. */
export function entryKey(name: string, identity: string, fifo: boolean): string {
  return `${fifo ? identity : identity.slice(0, 28)} ${name}`
}

export function buildWaits(locks: readonly LockReport[], fifo: boolean): Wait[] {
  const holdings = new Map<string, Holding>()
  for (const lock of locks) {
    // A waiter names the lease under which its work began, even if that now has a stand-in.
    for (const holder of lock.holders)
      holdings.set(entryKey(lock.name, workOf(holder), fifo), { lock, holder })
  }
  return locks.flatMap((lock) => {
    let bottleneck = lock.waiters[0] as WaiterReport
    return lock.waiters.map((waiter) => {
      if (!fifo || headroom(lock, waiter) < headroom(lock, bottleneck)) bottleneck = waiter
      const holds = (waiter.holds ?? []).flatMap(
        ({ name, identity }) => holdings.get(entryKey(name, identity, fifo)) ?? [],
      )
      return { lock, waiter, holds, bottleneck }
    })
  })
}

/** The permits of each lock that are not released before one of `waits` ends. */
function pinnedPermits(waits: readonly Wait[]): Map<LockReport, number> {
  const pinned = new Map<LockReport, number>()
  for (const { lock, holder } of new Set(waits.flatMap(({ holds }) => holds))) {
    pinned.set(lock, (pinned.get(lock) ?? 0) + holder.permits)
  }
  return pinned
}

/**
 * Graph reduction: lets every task finish that can, and returns the remaining waits. A cycle alone
 * proves nothing for a semaphore, because a holder outside it may free enough permits.
 */
export function stuckWaits(waits: readonly Wait[]): Wait[] {
  const pinned = pinnedPermits(waits)
  const pending = groupBy(waits, ({ holds }) => holds)
  const limit = ({ lock, bottleneck }: Wait): number => headroom(lock, bottleneck)
  const queues = groupBy(
    waits.toSorted((a, b) => limit(a) - limit(b)),
    ({ lock }) => [lock],
  )
  const changed = [...queues.keys()]
  for (const lock of changed) {
    const queue = queues.get(lock) ?? []
    while (queue.length > 0 && limit(queue.at(-1) as Wait) >= (pinned.get(lock) ?? 0)) {
      for (const holding of (queue.pop() as Wait).holds) {
        // A task may have several calls pending, and releases only after the last.
        const calls = pending.get(holding) as Wait[]
        calls.pop()
        if (calls.length > 0) continue
        pinned.set(holding.lock, (pinned.get(holding.lock) as number) - holding.holder.permits)
        changed.push(holding.lock)
      }
    }
  }
  return [...queues.values()].flat()
}

/**
 * Returns the largest groups of waits that all depend on each other, and that stay blocked even if
 * every other task finishes. Waits that are merely queued behind such a group are not part of it.
 */
export function findCycles(locks: readonly LockReport[], fifo: boolean): Cycle[] {
  const cycles: Cycle[] = []
  const candidates = [buildWaits(locks, fifo).filter(({ holds }) => holds.length > 0)]
  for (const waits of candidates) {
    const stuck = stuckWaits(waits)
    // Routing edges through the locks keeps their number linear in the number of entries.
    const edges = new Map<Wait | LockReport, readonly (Wait | LockReport)[]>(
      groupBy(stuck, ({ holds }) => holds.map(({ lock }) => lock)),
    )
    for (const wait of stuck) edges.set(wait, [wait.lock])
    for (const component of stronglyConnected(edges)) {
      if (component.length === 1) continue
      const group = component.filter((node) => 'waiter' in node)
      if (group.length < waits.length) candidates.push(group)
      else cycles.push(group.sort((a, b) => (sortKey(a) < sortKey(b) ? -1 : 1)))
    }
  }
  return cycles
}

function sortKey({ lock, waiter }: Wait): string {
  return `${lock.name} ${waiter.identity}`
}

/**
 * Chooses the call to reject among those that allow it, preferring one that ends the deadlock.
 * The choice depends on no clock and on no order of reading, so every process makes the same one.
 */
export function chooseVictim(cycle: Cycle, fifo: boolean): WaiterReport | undefined {
  const byLock = groupBy(cycle, ({ lock }) => [lock])
  // A call that is the only participant in its queue is the most likely to be on every cycle.
  const candidates = [...byLock.values()]
    .sort((a, b) => a.length - b.length)
    .flatMap((waits) => waits.map(({ waiter }) => waiter))
    .filter(({ onDeadlock }) => onDeadlock === 'reject')
  const endsDeadlock = (victim: WaiterReport): boolean => {
    const locks = [...byLock.keys()].map((lock) => ({
      ...lock,
      waiters: lock.waiters.filter((waiter) => waiter !== victim),
    }))
    return findCycles(locks, fifo).length === 0
  }
  return candidates.slice(0, MAX_VICTIM_TRIALS).find(endsDeadlock) ?? candidates[0]
}

export function toDeadlock(cycle: Cycle): Deadlock {
  const names = new Set(cycle.map(({ lock }) => lock.name))
  const pinned = pinnedPermits(cycle)
  const participants = cycle.map(
    ({ lock, waiter, holds, bottleneck }): DeadlockParticipant => ({
      identity: waiter.identity,
      about: waiter.about,
      waitsFor: lock.name,
      holds: [...new Set(holds.map((held) => held.lock.name))].filter((name) => names.has(name)),
      ...(headroom(lock, waiter) >= (pinned.get(lock) as number) && { behind: bottleneck.about }),
    }),
  )
  const processes = new Set(participants.map(({ about }) => JSON.stringify(about, ['host', 'pid'])))
  return {
    locks: [...names].sort(),
    processes: [...processes].map((text) => JSON.parse(text) as Deadlock['processes'][number]),
    participants,
    ...(cycle.every(({ waiter }) => waiter.onDeadlock === undefined) && { possible: true }),
  }
}
