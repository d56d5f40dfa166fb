import type {
  EntryStatus,
  NodeRegistration,
  QueueEntry,
  StatusListener,
} from './core/contract/engine.ts'
import type { OwnerInfo } from './core/contract/owner-info.ts'
import type { RenewedEntry } from './core/contract/trace.ts'

/** @deprecated Use {@link OwnerInfo}. */
export type About = OwnerInfo

/** @deprecated Use {@link NodeRegistration}. */
export type Enlisted = NodeRegistration

/** @deprecated Use {@link QueueEntry}. */
export type Place = QueueEntry

/** @deprecated Use {@link RenewedEntry}. */
export type RenewedPlace = RenewedEntry

/** @deprecated Use {@link EntryStatus}. */
export type Standing = EntryStatus

/** @deprecated Use {@link StatusListener}. */
export type Tell = StatusListener
