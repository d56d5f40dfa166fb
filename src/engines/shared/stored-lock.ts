import type { InspectOptions, Kind, LockState } from '../../core/contract/engine.ts'
import { waiterDetails } from './waiter-details.ts'

interface StoredEntry {
  readonly identity: string
  readonly about: string
  readonly permits: number
  readonly capacity: number
}

export interface StoredLease extends StoredEntry {
  readonly fence: number
  readonly grantedUs: number
  /** The end of the lease, or 0 for a cooldown. */
  readonly endsUs: number
  /** When its permits become free, after any minimum hold or lock delay. */
  readonly freeUs: number
}

/** The rows of a lock, which may include leases that no call has removed yet. */
export interface StoredLock {
  readonly name: string
  readonly kind: Kind
  readonly nowUs: number
  /** The clock of the tickets. */
  readonly wallUs: number
  readonly leases: readonly StoredLease[]
  /** This and `waiting` exclude expired waiters. */
  readonly waiters: readonly (StoredEntry & { readonly ticket: number })[]
  readonly waiting: number
}

/** Applies expiry without writing, so permits that it frees are not granted to the waiters. */
export function toLockState(lock: StoredLock, options: InspectOptions | undefined): LockState {
  const { name, kind, nowUs, wallUs, waiting } = lock
  const leases = lock.leases.filter(({ freeUs }) => freeUs > nowUs)
  const capacity = (leases.length > 0 ? leases : lock.waiters.slice(0, 1)).reduce(
    (max, entry) => Math.max(max, entry.capacity),
    1,
  )
  const holders = leases.map(({ identity, about, permits, fence, grantedUs, endsUs, freeUs }) => ({
    identity: endsUs > nowUs ? identity : '',
    ours: true,
    about,
    permits: Math.min(permits, capacity),
    fence,
    ttlMs: ((endsUs > nowUs ? endsUs : freeUs) - nowUs) / 1000,
    heldMs: (nowUs - grantedUs) / 1000,
  }))
  // Cooldowns come last.
  holders.sort((a, b) => Number(a.identity === '') - Number(b.identity === ''))
  const waiters = lock.waiters.map(({ identity, permits, about, ...waiter }) => ({
    identity,
    permits,
    about,
    ...(options && waiterDetails(waiter.ticket, wallUs, waiter.capacity, capacity)),
  }))
  return { name, kind, capacity, holders, waiters, waiting }
}

export function isIdle({ holders, waiting }: LockState): boolean {
  return holders.length === 0 && waiting === 0
}
