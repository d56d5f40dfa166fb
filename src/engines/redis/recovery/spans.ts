import type { QueueEntry } from '../../../core/contract/engine.ts'
import { isOwned } from '../../../core/contract/owner-info.ts'

/** The longest span that the server-wide recovery pause covers. */
export const MAX_PAUSE_MS = 60_000

/**
 * The time that live holders get to reclaim long leases, and the pause of a server that has no
 * record of its leases. It equals the default TTL.
 */
export const RECLAIM_WINDOW_MS = 10_000

/** How long a lease keeps its lock taken without a renewal. */
export function spanOf({ ttlMs, lockDelayMs }: QueueEntry): number {
  return ttlMs + lockDelayMs
}

/** Whether the lease or its minimum hold can outlast the server-wide pause. */
export function isLong(entry: QueueEntry): boolean {
  return spanOf(entry) > MAX_PAUSE_MS || entry.minHoldMs > spanOf(entry)
}

/**
 * Whether the lease itself has to survive data loss. Even a short minimum hold does: a scheduled
 * job would otherwise wait out the pause and run a second time. An owned lock does too, because it
 * has no renewal that would reclaim it.
 */
export function mustSurvive(entry: QueueEntry): boolean {
  return entry.minHoldMs > 0 || isLong(entry) || isOwned(entry.about)
}

/** The server-wide pause that this lease needs. */
export function pauseFor(entry: QueueEntry): number {
  return spanOf(entry) > MAX_PAUSE_MS ? RECLAIM_WINDOW_MS : spanOf(entry)
}
