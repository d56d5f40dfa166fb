/**
 * Other processes extend and release owned locks, so an engine checks the ones that it protects.
 * The reply updates what it would reclaim. See docs/internals/redis.md.
 */
import type { Held } from '../../../core/contract/engine.ts'
import type { Renewal } from '../batching/call.ts'
import type { HeldLease } from './held-leases.ts'
import type { ServerState } from './recovery-check.ts'

/** A renewal for the time left, which restores any time that the server has lost. */
export function checkOf({ entry, deadline }: HeldLease, now: number): Renewal {
  return { ...entry, ttlMs: Math.max(1, Math.floor(deadline - now)), check: { startedAt: now } }
}

/** Whether there is nothing to restore. Renewing would then only add its own delay to the lock. */
export function onlyReads(
  { check }: Renewal,
  lease: HeldLease | undefined,
  server: ServerState | undefined,
): boolean {
  return check !== undefined && server !== undefined && lease?.completeOn === server.replicationId
}

/**
 * Whether a check may give way to the restores on its server. Owners' extensions and releases wait
 * for the pause to end, so there is little to notice until then. But if a short extension has
 * confirmed the lock, no restore is due, and only a check adds the rest of its time.
 */
export function mayPostpone(lease: HeldLease, server: ServerState | undefined): boolean {
  if (server === undefined || server.pausedUntilMs === 0) return false
  return lease.replicationId !== server.replicationId || lease.completeOn === server.replicationId
}

/** Makes the next check renew the lock if the server has less time than its owner relies on. */
export function recordCheck(
  { check }: Renewal,
  lease: HeldLease | undefined,
  server: ServerState | undefined,
  reply: Held,
  now: number,
): void {
  if (check === undefined || lease === undefined) return
  // The reply's deadline counts from the request, so it is early by up to the round trip.
  const latestExpiry = reply.deadline + (now - check.startedAt)
  lease.completeOn = latestExpiry >= lease.safeUntil ? server?.replicationId : undefined
}
