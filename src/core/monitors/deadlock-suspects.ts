import { type HeldLease, withWaitInfo } from '../contract/deadlock.ts'
import { MAX_ITEMS, type Suspect } from '../contract/notice.ts'
import type { KeepAlive } from '../lease/keep-alive.ts'
import type { RenewalParticipant } from '../lease/renewal-scheduler.ts'
import type { Call } from './host.ts'

/** Unrelated tasks of a busy process hold and wait all the time, but not for this long. */
const SUSPECT_AFTER_MS = 3000

/** Bounds the size of a notice. The latest leases of a call are kept. */
const MAX_HOLDS = 8

/** The candidates of a healthy election wait indefinitely. */
export function isCall(participant: RenewalParticipant): participant is Call {
  return 'request' in participant && participant.entry.shape.kind !== 'election'
}

/**
 * A lease from `acquire` belongs to no known task, so any later call may be its task's. For each
 * other lock, the first such call is the suspect. `participants` are in chronological order.
 */
export function findSuspects(participants: readonly RenewalParticipant[], now: number): Suspect[] {
  const acquired = participants.filter(isCall).flatMap(({ request }) => request.acquired ?? [])
  const ofPendingAll = new Set<RenewalParticipant>(acquired.map(({ keepAlive }) => keepAlive))
  const leases: HeldLease[] = []
  const assigned = new Map<string, number>()
  const suspects: Suspect[] = []
  for (const each of participants) {
    const { name, identity, permits, about, shape } = each.entry
    if (each.leased) {
      const isScoped = (each as KeepAlive).hasCallback || ofPendingAll.has(each)
      if (!isScoped && shape.kind !== 'election') leases.push({ name, identity })
    } else if (isCall(each) && now - each.startedAt >= SUSPECT_AFTER_MS) {
      const first = Math.max(assigned.get(name) ?? 0, leases.length - MAX_HOLDS)
      const holds = leases.slice(first).filter((lease) => lease.name !== name)
      assigned.set(name, leases.length)
      if (holds.length === 0 || suspects.length === MAX_ITEMS) continue
      suspects.push({ lock: name, identity, permits, about: withWaitInfo(about, holds, false) })
    }
  }
  return suspects
}
