import type { History, Lease } from '../history.ts'
import {
  hasRoutineEvent,
  isDisturbed,
  isFaulted,
  isProtectedRedis,
  notesOf,
  stalledMs,
} from '../queries.ts'
import type { Checker } from '../violation.ts'

/** The most that a handoff grants. The holder then renews the lease to its TTL. */
const SHORT_GRANT_MS = 10_000

/** A lease is lost only for a reason, and work does not start under one that has expired. */
export const check: Checker = function* (history) {
  for (const lease of history.leases) {
    const { operation, lock, loss, ttlMs } = lease
    if (loss?.reason !== 'expired' && loss?.reason !== 'refused') continue
    const { id, process, invokedAt: from } = operation
    const where = { lock, process, from, to: loss.at }
    if (!isExpected(lease, loss.at)) {
      const isExempt = isExplained(history, lease, loss.at)
      yield {
        check: 'failure',
        message: `${id} lost its lease: ${loss.reason}`,
        isExempt,
        ...where,
      }
    }
    // A handoff grants a short lease, which expires if its first renewal is not confirmed.
    const lengthMs = loss.reason === 'expired' ? (lease.mostRemainingMs ?? ttlMs) : ttlMs
    // It cannot have expired. After a failover, MongoDB has it and a protected Redis restores it.
    const isRestored = isProtectedRedis(history.plan) || history.plan.topology === 'mongodb'
    if (isRestored && lengthMs > 600_000) {
      yield { check: 'revoked', message: `${id} lost a long lease`, victim: lease, ...where }
    }
  }
  for (const { data, at, process } of notesOf<{ id: string; lock: string }>(
    history,
    'late start',
  )) {
    const span = { from: at - 1000, to: at }
    const subject = { process, lock: data.lock }
    const isExempt = isDisturbed(history, span, subject) || stalledMs(history, span) > 0
    const message = `${data.id} started under an expired lease`
    yield { check: 'notice', message, isExempt, ...subject, ...span }
  }
}

/** The TTL counts from the request. */
function isExpected({ operation, ttlMs, renew = true }: Lease, at: number): boolean {
  return !renew && at - operation.invokedAt > 0.9 * ttlMs
}

function isExplained(history: History, lease: Lease, at: number): boolean {
  const { operation, ttlMs, loss } = lease
  // A shorter TTL can pass unnoticed on a busy machine.
  if (ttlMs < 2000) return true
  // Nothing before the grant explains an expiry. A short grant can precede the start of the work.
  const sinceGrantMs = Math.max(at - lease.from, SHORT_GRANT_MS)
  const windowMs = loss?.reason === 'expired' ? Math.min(ttlMs, sinceGrantMs) : ttlMs
  const span = { from: at - windowMs, to: at }
  return (
    isFaulted(history, span, operation) ||
    stalledMs(history, span) > Math.min(ttlMs / 8, 2000) ||
    // A routine switchover can take longer than a short TTL.
    (ttlMs < 10_000 && hasRoutineEvent(history, span))
  )
}
