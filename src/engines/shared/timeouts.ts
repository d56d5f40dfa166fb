import type { QueueEntry } from '../../core/contract/engine.ts'

/**
 * A shorter silence says nothing about a server: it may be far away, or save its data. A connection
 * is given up for it, with all that is under way there, so the shortest lease of a process must not
 * decide alone.
 */
const LEAST_MS = 250

/**
 * Share of the shortest life for which a renewal may go unanswered. More than half of it: an answer
 * that slow still keeps the lease. Less than two thirds: another renewal must have time to save it.
 */
const SHARE = 0.55

/** How long an engine waits for the answer to a renewal of these places. */
export function renewalTimeoutMs(places: readonly QueueEntry[]): number {
  let shortestMs = Number.POSITIVE_INFINITY
  for (const { ttlMs, waitTtlMs } of places) shortestMs = Math.min(shortestMs, ttlMs, waitTtlMs)
  return Math.max(LEAST_MS, shortestMs * SHARE)
}
