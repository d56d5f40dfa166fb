import type { QueueEntry } from '../contract/engine.ts'

/** The right to a lock, before a lease is made of it. */
export interface Grant {
  readonly place: QueueEntry
  readonly fence: number
  /** Until when the holder may trust it. */
  readonly until: number
  /** The current time, if the clock was just read. */
  readonly now?: number
  /** How long the event loop was blocked while the grant was on its way. */
  readonly blockedMs?: number
  /** What passes the lease on inside this process when its holder releases it. */
  readonly succession?: Succession
}

/** What may follow a lease inside this process. */
export interface Succession {
  /** Its holder is done. Resolves to whether somebody else has it now. Never rejects. */
  pass(until: number): Promise<boolean>
  /** The current lease must be released to the engine, not passed on. */
  preventHandover(): void
  /** The process has it no more: released, or lost. */
  ended(): void
}
