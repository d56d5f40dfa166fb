import { groupBy, hasRoutineEvent, isDisturbed } from '../queries.ts'
import type { Checker } from '../violation.ts'

/** Waiters rejoin their queues within this time after a switchover. */
const REJOIN_MS = 1500

/** A call is not granted before one that was already queued when it began. */
export const check: Checker = function* (history) {
  // A queue entry with a shorter TTL can expire on a busy machine.
  const fifo = history.leases.filter(({ isFifo, ttlMs }) => isFifo && ttlMs >= 10_000)
  for (const [lock, leases] of groupBy(fifo, (lease) => lease.lock)) {
    let longestWaiting = { id: '', process: '', queuedAt: Number.POSITIVE_INFINITY }
    // Tokens give the order of the grants. This goes backwards through them.
    for (const { operation, from } of leases.toSorted((a, b) => b.fence - a.fence)) {
      const { id, invokedAt, process, queuedAt = Number.POSITIVE_INFINITY } = operation
      const span = { from: longestWaiting.queuedAt, to: from }
      if (longestWaiting.queuedAt < invokedAt) {
        const isExempt =
          isDisturbed(history, span, { process: longestWaiting.process, lock }) ||
          hasRoutineEvent(history, { from: invokedAt - REJOIN_MS, to: from })
        const message = `${id} overtook ${longestWaiting.id}`
        yield { check: 'order', message, lock, process, isExempt, ...span }
      }
      if (queuedAt < longestWaiting.queuedAt) longestWaiting = { id, process, queuedAt }
    }
  }
}
