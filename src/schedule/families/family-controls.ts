import {
  type ControlsSnapshot,
  MUTEX_TIMEOUT_MS,
  readControlsSnapshot,
} from '../../core/jobs/controls.ts'
import { summarizeError } from '../../core/jobs/failure.ts'
import {
  CONFIRM_MS,
  type Deferral,
  type FamilyState,
  familyOf,
  hasExpired,
  isDeferred,
  type ListFailure,
  writeFamily,
} from '../../core/jobs/family-state.ts'
import type { Lease } from '../../core/lease/lease.ts'
import type { Mutex } from '../../core/locks/mutex.ts'

/** A `list` may fail for this long before `status` shows it. */
const BRIEF_FAILURE_MS = 30_000

interface ControlsHost {
  /** The deferral has ended. */
  onResumed(): void
  /** Histories may have new requests. Returns `false` to be called again after a later read. */
  onRetried(): boolean
}

/** How this process's calls of `list` have gone. Times are on the engine's clock. */
type ListHealth =
  | { readonly phase: 'unknown' }
  /** `since` is when the first of the consecutive successes or failures began. */
  | { readonly phase: 'working'; readonly since: number }
  | { readonly phase: 'failing'; readonly since: number; readonly error: string }

/** One process's part in the stored state of a family. It writes nothing while all is well. */
export class FamilyControls {
  readonly #mutex: Mutex
  readonly #family: string
  readonly #signal: AbortSignal
  readonly #host: ControlsHost
  /** The newest that this process has seen. It applies even if the engine loses it. */
  #deferral: Deferral | undefined
  /** The `retriedAt` for which the rows have been woken. */
  #retriedAt: number | undefined
  #list: ListHealth = { phase: 'unknown' }
  /** Identifies the failure that this process has stored last. */
  #ownConfirmedAt: number | undefined
  #latest: ControlsSnapshot | undefined
  #writing: Promise<void> | undefined

  /** `mutex` is that of the shared record. */
  constructor(mutex: Mutex, family: string, signal: AbortSignal, host: ControlsHost) {
    this.#mutex = mutex
    this.#family = family
    this.#signal = signal
    this.#host = host
  }

  get isDeferred(): boolean {
    return isDeferred(this.#deferral)
  }

  /** The latest time, up to `nowMs`, at which the family may have been deferred. */
  deferredUntil(nowMs: number): number | undefined {
    return this.#deferral && (this.isDeferred ? nowMs : Math.min(this.#deferral.revision, nowMs))
  }

  /** When the latest deferral ended. A `resumeFamily` that changed nothing does not count. */
  get resumedAt(): number | undefined {
    return this.#deferral?.resumedAt
  }

  /** Receives every read of the shared record: each poll, and those before lists and claims. */
  receive(snapshot: ControlsSnapshot): void {
    this.#latest = snapshot
    const { deferral, retriedAt } = familyOf(snapshot.shared, this.#family)
    if (deferral && isNewer(deferral, this.#deferral)) {
      const wasDeferred = this.isDeferred
      this.#deferral = deferral
      if (wasDeferred && !this.isDeferred) this.#host.onResumed()
    }
    if (retriedAt !== undefined && retriedAt !== this.#retriedAt && this.#host.onRetried()) {
      this.#retriedAt = retriedAt
    }
    this.#reconcile()
  }

  onListed(beganAt: number): void {
    if (this.#list.phase !== 'working') this.#list = { phase: 'working', since: beganAt }
    this.#reconcile()
  }

  onListFailure(beganAt: number, error: unknown): void {
    const since = this.#list.phase === 'failing' ? this.#list.since : beganAt
    this.#list = { phase: 'failing', since, error: summarizeError(error) }
  }

  /** Corrects the stored state, if the latest read shows a need. */
  #reconcile(): void {
    if (this.#writing || !this.#latest || !this.#findChange(this.#latest)) return
    const { runtime } = this.#mutex
    const update = async (lease: Lease): Promise<void> => {
      const snapshot = await readControlsSnapshot(runtime)
      const fields = this.#findChange(snapshot)
      if (fields === undefined) return
      this.#ownConfirmedAt = fields.listFailure?.confirmedAt ?? this.#ownConfirmedAt
      await writeFamily(runtime, lease, snapshot, [this.#family, fields])
    }
    const options = { timeoutMs: MUTEX_TIMEOUT_MS, signal: this.#signal }
    // A read before a claim must not pass on the job's lock.
    runtime.reentry.runOutside(() => {
      this.#writing = this.#mutex
        .run(update, options)
        // A later read repeats the write. The lists and steps report an engine that keeps failing.
        .catch(() => undefined)
        .then(() => {
          this.#latest = this.#writing = undefined
        })
    })
  }

  #findChange({ shared, nowMs }: ControlsSnapshot): FamilyState | undefined {
    const { deferral, listFailure } = familyOf(shared, this.#family)
    const own = this.#deferral
    if (own && isNewer(own, deferral)) {
      // If the engine's clock is behind a lost resumption, the next deferral would count as older.
      const matters = isDeferred(own) || isDeferred(deferral) || own.revision > nowMs
      if (matters) return { deferral: own }
    }
    return this.#findFailureChange(listFailure, nowMs)
  }

  #findFailureChange(stored: ListFailure | undefined, nowMs: number): FamilyState | undefined {
    const list = this.#list
    if (list.phase === 'failing') {
      const isFresh = stored && Math.abs(nowMs - stored.confirmedAt) < CONFIRM_MS
      if (isFresh || nowMs - list.since < BRIEF_FAILURE_MS) return undefined
      const { host, pid } = this.#mutex.runtime
      return {
        listFailure: { since: list.since, confirmedAt: nowMs, error: list.error, host, pid },
      }
    }
    if (list.phase === 'unknown' || stored === undefined) return undefined
    // A healthy process must not hide one that still fails. It removes another's failure only if
    // that is older than its own recovery or start, and a failing process then stores it again.
    const isOwn = stored.confirmedAt === this.#ownConfirmedAt
    const hasEnded = isOwn || stored.confirmedAt < list.since || hasExpired(stored, nowMs)
    return hasEnded ? { listFailure: undefined } : undefined
  }
}

function isNewer(deferral: Deferral, other: Deferral | undefined): boolean {
  return other === undefined || deferral.revision > other.revision
}
