import type { Occupant, Waiting } from '../../../core/contract/engine.ts'

/**
 * An entry's status as its queue reports it. The queue does not know the caller's clock, so a lease
 * has a remaining TTL here, which the engine turns into the deadline of an `EntryStatus`.
 */
export type QueueStatus =
  | { readonly state: 'held'; readonly fence: number; readonly ttlMs: number }
  | Waiting
  | { readonly state: 'absent'; readonly occupant?: Occupant }
