import type { History, Lease } from '../history.ts'
import { groupBy, stalledMs } from '../queries.ts'
import type { Checker, Violation } from '../violation.ts'

/** Leases never exceed a lock's capacity, tokens rise, and holders learn of a loss in time. */
export const check: Checker = function* (history) {
  for (const leases of groupBy(history.leases, ({ lock }) => lock).values()) {
    yield* overlaps(history, leases)
    yield* tokens(leases)
  }
  for (const lease of history.leases) {
    const { from, to, loss, maxHoldMs = Number.POSITIVE_INFINITY } = lease
    if (loss?.isSignalled === false) yield about(lease, 'notice', 'ended without its signal')
    if (to - from > maxHoldMs) yield about(lease, 'notice', 'outlasted maxHoldMs')
    if (lease.renew === false && to - from > lease.ttlMs)
      yield about(lease, 'notice', 'outlasted its TTL')
  }
}

/** The earliest time at which the engine may have granted it. */
function requestedAt({ operation, reusesGrant, ttlMs }: Lease): number {
  return operation.invokedAt - (reusesGrant ? Math.min(ttlMs, 10_000) : 0)
}

function about(lease: Lease, kind: Violation['check'], problem: string, victim?: Lease): Violation {
  const { id, process } = lease.operation
  const message = `the lease of ${id} ${problem}`
  const span = { from: Math.min(requestedAt(victim ?? lease), requestedAt(lease)), to: lease.from }
  return {
    check: kind,
    message,
    lock: lease.lock,
    process,
    ttlMs: lease.ttlMs,
    ...span,
    ...(victim && { victim }),
  }
}

function* overlaps(history: History, leases: readonly Lease[]): Iterable<Violation> {
  let valid: Lease[] = []
  for (const lease of leases) {
    valid = [...valid.filter(({ to }) => to > lease.from), lease]
    const taken = valid.reduce((sum, { permits = 1 }) => sum + permits, 0)
    // During a deployment, each holder was admitted by its own capacity.
    if (taken <= Math.max(...valid.map(({ capacity = 1 }) => capacity))) continue
    // Any of the others can be the one that the engine lost. The oldest is the most likely.
    const victim = valid[0]!
    const problem = `began while that of ${victim.operation.id} was valid`
    const longestMs = Math.max(...valid.map(({ ttlMs }) => ttlMs))
    // The engine has confirmed each lease within its TTL, so an older breach cannot be the cause.
    const overlap = about(lease, 'overlap', problem, victim)
    yield { ...overlap, from: Math.max(overlap.from, lease.from - 2 * longestMs) }
    // Even if that is excused, one of the holders must find out within its TTL.
    const span = { from: lease.from, to: Math.min(...valid.map(({ to }) => to)) }
    const limitMs = longestMs + stalledMs(history, span)
    if (span.to - span.from > limitMs) yield about(lease, 'notice', 'overlapped for a TTL', victim)
  }
}

const conflict = (a: Lease, b: Lease): boolean =>
  (a.permits ?? 1) + (b.permits ?? 1) > Math.max(a.capacity ?? 1, b.capacity ?? 1)

/**
 * A token must exceed those of leases that began before its request. It must also exceed those of
 * earlier leases that it conflicts with, or else the two were granted at once.
 */
function* tokens(leases: readonly Lease[]): Iterable<Violation> {
  /** The leases so far, by descending token. */
  const earlier: Lease[] = []
  for (const lease of leases) {
    const index = earlier.findIndex(({ fence }) => fence < lease.fence)
    const above = earlier
      .slice(0, index < 0 ? undefined : index)
      .filter(({ fence, owner }) => !owner || owner !== lease.owner || fence > lease.fence)
    earlier.splice(index < 0 ? earlier.length : index, 0, lease)
    // An owner can get its old token back if the engine has lost its release.
    const before = lease.owner
      ? undefined
      : above.find(({ from, fence }) => from < requestedAt(lease) || fence === lease.fence)
    const other = before ?? above.find((each) => conflict(each, lease))
    if (other === undefined) continue
    const problem = `has token ${lease.fence}, after ${other.fence} of ${other.operation.id}`
    yield about(lease, before ? 'token' : 'overlap', problem, other)
  }
}
