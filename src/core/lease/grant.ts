import type { QueueEntry } from '../contract/engine.ts'

/** A successful acquisition, from which a `Lease` is created. */
export interface Grant {
  readonly entry: QueueEntry
  readonly fence: number
  /** The deadline, less the margin for clock drift. */
  readonly validUntil: number
  /** The current time, if the clock was just read. */
  readonly now?: number
  /** How long the event loop was blocked while the grant was in transit. */
  readonly blockedMs?: number
  readonly handover?: HandoverHooks
}

/** How a lease interacts with the `Handover` that granted it. */
export interface HandoverHooks {
  readonly hasWaiters: boolean
  /** Offers the lock to the next local waiter; resolves to whether it took over. Never rejects. */
  pass(validUntil: number): Promise<boolean>
  /** The current lease must be released to the engine, not passed on. */
  preventHandover(): void
  /** The lock was lost, or is being released to the engine. */
  endTurn(): void
}
