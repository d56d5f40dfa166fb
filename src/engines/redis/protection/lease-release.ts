import type { QueueEntry, ReleaseOptions } from '../../../core/contract/engine.ts'
import type { ReleaseObserver } from '../batching/call.ts'
import type { HeldLease } from './held-leases.ts'

interface ReleaseHost {
  onReleased(release: LeaseRelease, found: boolean): boolean | Promise<boolean>
}

/** One attempt to release an entry. It marks the lease, if there is one, until the outcome is known. */
export class LeaseRelease implements ReleaseObserver {
  readonly entry: QueueEntry
  readonly options: ReleaseOptions
  readonly lease: HeldLease | undefined
  /** Whether the lease was held until this attempt. */
  readonly isFirst: boolean
  readonly #host: ReleaseHost

  constructor(
    host: ReleaseHost,
    entry: QueueEntry,
    options: ReleaseOptions,
    lease: HeldLease | undefined,
  ) {
    this.#host = host
    this.entry = entry
    this.options = options
    this.lease = lease
    this.isFirst = lease?.state === 'held'
    if (lease === undefined) return
    if (lease.state !== 'released') lease.state = 'releasing'
    if (!this.keepsHold) lease.holdUntil = Number.NEGATIVE_INFINITY
  }

  get keepsHold(): boolean {
    return !this.options.force && this.entry.minHoldMs > 0
  }

  onReply(found: boolean): boolean | Promise<boolean> {
    return this.#host.onReleased(this, found)
  }

  /** Lets earlier replies of its batch be read first: a grant would seem to undo the failure. */
  onFailure(): void {
    void Promise.resolve().then(() => {
      if (this.lease?.state === 'releasing') this.lease.state = 'release failed'
    })
  }
}
