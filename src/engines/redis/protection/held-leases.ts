import type { Clock } from '../../../core/contract/clock.ts'
import type { Held, QueueEntry } from '../../../core/contract/engine.ts'
import type { KnownLease } from '../calls/call.ts'
import { mustSurvive } from './spans.ts'

const MIN_SWEEP_SIZE = 1000

/** What it takes to reclaim a lease after data loss. */
export interface HeldLease extends KnownLease {
  readonly entry: QueueEntry
  deadline: number
  /** `cooldown`: released, but its minimum hold continues. */
  state: 'held' | 'releasing' | 'cooldown'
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

  track(entry: QueueEntry, { fence, deadline }: Held, replicationId: string): void {
    let lease = this.get(entry)
    if (lease === undefined || (lease.state === 'cooldown' && fence > lease.fence)) {
      this.delete(entry)
      lease = { entry, grantedAt: this.#clock.now(), fence, deadline, replicationId, state: 'held' }
      this.#leases.set(keyOf(entry), lease)
      if (this.#leases.size >= this.#sweepAt) this.#sweep()
    }
    lease.fence = Math.max(lease.fence, fence)
    lease.replicationId = replicationId
    if (lease.state !== 'cooldown') lease.deadline = Math.max(lease.deadline, deadline)
    if (mustSurvive(entry)) this.#watched.add(lease)
  }

  /** The lease, unless it has expired. */
  get(entry: QueueEntry): HeldLease | undefined {
    const lease = this.#leases.get(keyOf(entry))
    return lease !== undefined && lease.deadline > this.#clock.now() ? lease : undefined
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
    for (const lease of this.#watched) if (lease.deadline <= now) this.#watched.delete(lease)
    return [...this.#watched]
  }

  /** Leases that expire without a release would otherwise accumulate. */
  #sweep(): void {
    const now = this.#clock.now()
    for (const { entry, deadline } of this.#leases.values()) if (deadline <= now) this.delete(entry)
    this.#sweepAt = Math.max(MIN_SWEEP_SIZE, 2 * this.#leases.size)
  }
}

/** A Redlock holds several names under one identity. */
function keyOf({ identity, name }: QueueEntry): string {
  return `${identity} ${name}`
}
