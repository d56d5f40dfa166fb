import type { Claim, EntryStatus, QueueEntry } from '../../../core/contract/engine.ts'
import type { Reply } from '../clients/base/transport.ts'
import type { ScriptResult } from '../commands/requests.ts'
import type { LockScripts } from '../commands/script-calls.ts'
import type { LockCall } from './dispatcher.ts'
import type { Statuses } from './renewals.ts'

/** A lease that a server may have lost. */
export interface KnownLease {
  readonly grantedAt: number
  fence: number
  /** The replication ID under which the server last confirmed the lease. */
  replicationId: string
}

/** A caller's renewal or, with `check`, the engine's own check of an owned lock. */
export interface Renewal extends QueueEntry {
  readonly check?: { readonly startedAt: number }
}

/** A caller's entry or, with `isQueuedRestore`, one that the engine restores in the background. */
export interface Restorable extends QueueEntry {
  /** No caller awaits its confirmation, so it must not hold up the queue by waiting for replicas. */
  readonly isQueuedRestore?: boolean
}

/** The steps of a call, in the order in which they run. A layer may wrap each of them. */
export interface Steps<Script, Result> {
  readonly operation: string
  /**
   * For errors, and to choose a Cluster node for a recovery check before the slots are known. A
   * renewal of several entries has none, because they all get its error.
   */
  readonly lock: string | undefined
  /** Returns a promise if another request, such as a recovery check, must complete first. */
  prepare?: () => Promise<unknown> | undefined
  script: Script
  /** Runs as soon as the reply arrives, so replies are read in the server's order. */
  read: (result: ScriptResult) => Result | Promise<Result>
}

export interface AcquireCall extends Steps<LockScripts['acquire'], EntryStatus>, LockCall {
  readonly lock: string
  readonly claim: Claim & Restorable
  /** If set, the call reclaims this lease after data loss and never grants a new one. */
  readonly lease: KnownLease | undefined
}

export interface ReleaseCall extends Steps<LockScripts['release'], boolean>, LockCall {
  readonly lock: string
  readonly entry: QueueEntry
  readonly lease: KnownLease | undefined
}

export interface RenewCall extends Steps<LockScripts['renew'], Statuses> {
  readonly entries: readonly QueueEntry[]
  /** The part of `read` for one entry. */
  readEntry: (entry: QueueEntry, reply: readonly Reply[], result: ScriptResult) => Statuses[number]
}

/**
 * Returns its argument. V8 allocates a function literal in the old generation if it is assigned
 * directly to a property, and it then keeps its whole call alive until a full garbage collection.
 */
export function shortLived<T>(step: T): T {
  return step
}

/** Adds a guarantee to the plain calls, by wrapping their steps before they are first sent. */
export interface CallLayer {
  acquire(call: AcquireCall, resend: () => Promise<EntryStatus>): void
  renew(call: RenewCall, resend: () => Promise<Statuses>): void
  release?(call: ReleaseCall, resend: () => Promise<boolean>): void
  /** Only entries with the same result may share a renewal. */
  groupOf?(entry: QueueEntry): string
}
