import type { Lease } from '../history.ts'
import { groupBy, hasRoutineEvent, isDisturbed } from '../queries.ts'
import type { Checker } from '../violation.ts'

/** Waiters rejoin their queues within this time after a switchover. */
const REJOIN_MS = 1500
/** On a lock that is behind, a call can be overtaken by one made up to this much later. */
const OVERTAKE_MS = 1000
/** A call has its position within this time, unless a stall or a fault exempts it. */
const JOIN_MS = 750

/** Calls that begin after this time must be granted after this lease. */
function precedenceFrom({ operation, mayFallBehind }: Lease): number {
  // No event says when one of a process's many calls has joined the queue.
  if (mayFallBehind) return operation.invokedAt + JOIN_MS + OVERTAKE_MS
  return operation.queuedAt ?? Number.POSITIVE_INFINITY
}

/** A call is not granted before one that had precedence when it began. */
export const check: Checker = function* (history) {
  // A queue entry with a shorter TTL can expire on a busy machine.
  const fifo = history.leases.filter(({ isFifo, ttlMs }) => isFifo && ttlMs >= 10_000)
  for (const [lock, leases] of groupBy(fifo, (lease) => lease.lock)) {
    let longestWaiting = { id: '', process: '', since: Number.POSITIVE_INFINITY }
    // Tokens give the order of the grants. This goes backwards through them.
    for (const lease of leases.toSorted((a, b) => b.fence - a.fence)) {
      const { operation, from } = lease
      const { id, invokedAt, process } = operation
      const since = precedenceFrom(lease)
      const span = { from: longestWaiting.since, to: from }
      if (longestWaiting.since < invokedAt) {
        const isExempt =
          isDisturbed(history, span, { process: longestWaiting.process, lock }) ||
          hasRoutineEvent(history, { from: invokedAt - REJOIN_MS, to: from })
        const message = `${id} overtook ${longestWaiting.id}`
        yield { check: 'order', message, lock, process, isExempt, ...span }
      }
      if (since < longestWaiting.since) longestWaiting = { id, process, since }
    }
  }
}
