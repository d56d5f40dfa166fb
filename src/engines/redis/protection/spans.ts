import { isOwned } from '../../../core/contract/compatibility.ts'
import type { QueueEntry } from '../../../core/contract/engine.ts'

/**
 * The recovery pause. Lost leases of up to this span expire during it, and the holders of longer
 * ones reclaim them. It equals the default TTL.
 */
export const PAUSE_MS = 10_000

/** While a process is reclaiming, each of its handshakes makes the pause last this much longer. */
export const RECLAIM_GRACE_MS = 5000

/** Limits both that extension and the wait of a request for its own span. */
export const MAX_PAUSE_MS = 60_000

/** 35 days. A server without a recovery record must pause, so the record outlasts idle periods. */
export const RECORD_TTL_MS = 3_024_000_000

/** How long a lease keeps its lock taken without a renewal. */
function spanOf({ ttlMs, lockDelayMs }: QueueEntry): number {
  return ttlMs + lockDelayMs
}

/** The span that must have passed since the start of a pause before the entry is granted. */
export function pauseFor(entry: QueueEntry): number {
  return Math.max(spanOf(entry), entry.intendedTtlMs ?? 0)
}

/** Whether the lease can outlast the pause of a caller with the same options. */
export function isLong(entry: QueueEntry): boolean {
  return spanOf(entry) > MAX_PAUSE_MS
}

/** Whether the minimum hold can outlast the lease, and with it such a caller's pause. */
export function hasLongHold(entry: QueueEntry): boolean {
  return entry.minHoldMs > spanOf(entry)
}

/**
 * Whether the lease itself has to survive data loss. Even a short minimum hold does: a scheduled
 * job would otherwise wait out the pause and run a second time. An owned lock does too, because it
 * has no renewal that would reclaim it.
 */
export function mustSurvive(entry: QueueEntry): boolean {
  return entry.minHoldMs > 0 || spanOf(entry) > PAUSE_MS || isOwned(entry)
}
