import type { Occupant } from '../../../core/contract/engine.ts'

/** Like `EntryStatus`, but with the time left instead of a deadline on the caller's clock. */
export type QueueStatus =
  | { readonly state: 'held'; readonly fence: number; readonly leftUs: number }
  | {
      readonly state: 'waiting'
      readonly ahead: number
      readonly ticket: number
      readonly lookMs: number
      readonly occupant?: Occupant
    }
  | { readonly state: 'absent'; readonly occupant?: Occupant }
