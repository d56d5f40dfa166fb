import type { EntryStatus, QueueEntry, Unknown } from './engine.ts'

/** The trace of one `Engine.renew` call. */
export interface RenewTrace {
  readonly engine: string
  readonly places: readonly RenewedEntry[]
  /** Set at the end: the duration of the call. */
  tookMs?: number
  /** Set at the end if the whole call failed. */
  error?: unknown
}

/** One entry in a renewal batch. */
export interface RenewedEntry {
  readonly place: QueueEntry
  /** `true` for a holder, `false` for a waiter. */
  readonly leased: boolean
  /** Set at the end, unless the call failed: the entry's status. */
  standing?: EntryStatus | Unknown
}

/** The trace of one `onceIn` call. It never contains the result or the fingerprint. */
export interface OnceInTrace {
  readonly engine: string
  readonly key: string
  /** Set at the end: the time until the call had its claim, found a result or failed. */
  waitedMs?: number
  /** Set at the end if the call had the claim: the time from then on. */
  heldMs?: number
  /** Set at the end. `undone` is a failure after the claim, and `failed` is any other. */
  outcome?: 'stored' | 'replayed' | 'undone' | 'failed'
  error?: unknown
}

/** A tracing channel for one kind of operation. `begin` and `end` receive the same object. */
export interface Trace<T extends object> {
  /** Whether there are subscribers. Without any, core creates no trace objects. */
  readonly watched: boolean
  /** Publishes the start and runs `work` in the context that subscribers bind. */
  begin<R>(trace: T, work: () => R): R
  /** Publishes the end. The outcome must already be recorded in `trace`. */
  end(trace: T): void
}
