import type { Clock } from '../../../core/contract/clock.ts'
import type { Held, QueueEntry } from '../../../core/contract/engine.ts'
import type { KnownLease } from '../calls/call.ts'
import { mustSurvive } from './spans.ts'

const MIN_SWEEP_SIZE = 1000

/** What it takes to reclaim a lease, or the minimum hold that outlasts it, after data loss. */
export interface HeldLease extends KnownLease {
  readonly entry: QueueEntry
  /** When the lease ends. */
  deadline: number
  /** When its minimum hold ends, whether the lease is released or expires before that. */
  holdUntil: number
  state: 'held' | 'releasing' | 'released'
  /** Settles after the reclaims in flight, which a release must not overtake. */
  reclaiming?: Promise<unknown>
}

/** The leases and minimum holds of this engine. */
export class HeldLeases {
  readonly #clock: Clock
  readonly #leases = new Map<string, HeldLease>()
  readonly #watched = new Set<HeldLease>()
  #sweepAt = MIN_SWEEP_SIZE

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** `known` is the lease that the request renewed or reclaimed, which may have ended since. */
  track(entry: QueueEntry, held: Held, replicationId: string, known?: KnownLease): void {
    const { fence, deadline } = held
    let lease = this.get(entry)
    if (lease === undefined || (fence > lease.fence && !this.isValid(lease))) {
      this.delete(entry)
      const grantedAt = known?.grantedAt ?? this.#clock.now()
      const holdUntil = grantedAt + entry.minHoldMs
      lease = { entry, grantedAt, fence, deadline, holdUntil, replicationId, state: 'held' }
      this.#leases.set(keyOf(entry), lease)
      if (this.#leases.size >= this.#sweepAt) this.#sweep()
    }
    lease.fence = Math.max(lease.fence, fence)
    lease.replicationId = replicationId
    lease.deadline = Math.max(lease.deadline, deadline)
    if (mustSurvive(entry)) this.#watched.add(lease)
  }

  /** The lease, until both it and its minimum hold have ended. */
  get(entry: QueueEntry): HeldLease | undefined {
    const lease = this.#leases.get(keyOf(entry))
    return lease !== undefined && endOf(lease) > this.#clock.now() ? lease : undefined
  }

  /** Whether the lease itself continues, and not only its minimum hold. */
  isValid({ state, deadline }: HeldLease): boolean {
    return state !== 'released' && deadline > this.#clock.now()
  }

  delete(entry: QueueEntry): void {
    const key = keyOf(entry)
    const lease = this.#leases.get(key)
    if (lease !== undefined) this.#watched.delete(lease)
    this.#leases.delete(key)
  }

  /** The leases that must be reclaimed without waiting for their next renewal. */
  watched(): HeldLease[] {
    const now = this.#clock.now()
    for (const lease of this.#watched) if (endOf(lease) <= now) this.#watched.delete(lease)
    return [...this.#watched]
  }

  /** Leases that expire without a release would otherwise accumulate. */
  #sweep(): void {
    const now = this.#clock.now()
    for (const lease of this.#leases.values()) if (endOf(lease) <= now) this.delete(lease.entry)
    this.#sweepAt = Math.max(MIN_SWEEP_SIZE, 2 * this.#leases.size)
  }
}

function endOf({ state, deadline, holdUntil }: HeldLease): number {
  return state === 'released' ? holdUntil : Math.max(deadline, holdUntil)
}

/** A Redlock holds several names under one identity. */
function keyOf({ identity, name }: QueueEntry): string {
  return `${identity} ${name}`
}
