import type { History, Lease, Span } from './history.ts'

export type Check =
  // Safety
  | 'overlap'
  | 'revoked'
  | 'token'
  | 'notice'
  /** A grant during a recovery pause. */
  | 'pause'
  | 'total'
  | 'transaction'
  // Outcomes
  | 'repeat'
  | 'omission'
  | 'false report'
  /** Like a false report, but losing stored data can cause it. */
  | 'stale report'
  /** A run that was reported as failed before its function had ended. */
  | 'live run'
  /** A pause or deferral that was ignored, or a pause that nothing asked for. */
  | 'control'
  /** A tick of `scheduleEach` that started without a later list that had its row. */
  | 'unlisted'
  /** A deferral that a process had read, and then ignored or did not restore. */
  | 'deferral'
  | 'failure'
  | 'order'
  // The other two groups
  | 'liveness'
  | 'footprint'

/** The span reaches from the first event that the violation depends on to the last. */
export interface Violation extends Span {
  readonly check: Check
  readonly message: string
  readonly lock?: string
  /** The process that did the wrong thing. */
  readonly process?: string
  /** The TTL that it asked for. */
  readonly ttlMs?: number
  /** The lease, or minimum hold, that should have been protected. */
  readonly victim?: Lease
  /** Whether a fault or a stall that could affect this call explains it. It is then only counted. */
  readonly isExempt?: boolean
}

/** The export of each file in `checkers`. */
export type Checker = (history: History) => Iterable<Violation>
