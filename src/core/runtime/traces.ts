import type { Deadlock } from '../contract/deadlock.ts'
import type { Kind, Recovery } from '../contract/engine.ts'
import type { RenewTrace, Trace } from '../contract/trace.ts'
import type { Lease } from '../lease/lease.ts'

/** The trace of an acquisition. The same object is updated from start to end. */
export interface AcquireTrace {
  /** Name of the engine, such as `redis`. */
  readonly engine: string
  /** Name of the lock. */
  readonly name: string
  readonly kind: Kind
  readonly permits: number
  /** The identity under which the call first claims the lock. */
  readonly identity: string
  /** `Infinity` waits forever; 0 tries once. */
  readonly timeoutMs: number
  /** The number of waiters ahead on joining the queue. Absent until then. */
  joinedAhead?: number
  /** The last known number of waiters ahead. */
  ahead?: number
  /** The recovery pause that delayed or refused the call, as it was first reported. */
  recovery?: Recovery
  /** Set at the end: the duration of the call. */
  waitedMs?: number
  /** Set at the end: the lease, or `null` if the lock was taken and the call did not wait. */
  result?: Lease | null
  /** Set at the end if the call failed. */
  error?: unknown
}

/** The trace of a lease, from its grant to its end. */
export interface HoldTrace {
  readonly engine: string
  readonly lease: Lease
  /** The acquisition of this lease, if it was traced. */
  readonly acquire: AcquireTrace | undefined
  /** Set at the end: the time since the grant. */
  heldMs?: number
  /** Set at the end if the lease was lost (`LeaseLostError`) or release failed (`EngineError`). */
  error?: unknown
}

/** The tracing channels of core. A subscriber can never make a call fail. */
export interface Traces {
  readonly acquire: Trace<AcquireTrace>
  readonly hold: Trace<HoldTrace>
  readonly renew: Trace<RenewTrace>
  /** Publishes a change of queue position, between the start and end of an acquisition. */
  waiting(trace: AcquireTrace): void
  /** Publishes that an acquisition has met a recovery pause. */
  recovering(trace: AcquireTrace): void
  /** Publishes a deadlock that this process warns about. */
  deadlock(deadlock: Deadlock): void
  /** Publishes a `JobTrace`. */
  readonly job: { readonly watched: boolean; publish(trace: object): void }
}
