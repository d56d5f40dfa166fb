import type { History } from '../../core/jobs/history.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import type { Integrity } from '../claiming/record.ts'
import type { Step } from '../claiming/source.ts'
import type { FamilySettings } from '../options/options.ts'
import { hasOpenWork } from '../planning/lost-history.ts'
import { MAX_SLEEP_MS } from '../timing/intervals.ts'
import { isSameTiming } from '../timing/ticks.ts'
import type { Lister } from './lister.ts'

/** Time for a process that has found data loss to write back what it knows. */
export const RESTORE_MS = 15_000

/** Whether the engine has the row's record. */
type RecordState =
  | { readonly phase: 'intact' }
  /** A recovery pause may still keep every process from restoring it. */
  | { readonly phase: 'lost'; readonly localNoticedAt: number }
  /** Its mutex has been granted since. Other processes go first until `localHeldUntil`. */
  | { readonly phase: 'restorable'; readonly localHeldUntil: number }

const INTACT: RecordState = { phase: 'intact' }

export interface WatchHost {
  readonly runtime: Runtime
  readonly settings: FamilySettings
  readonly lister: Lister
  /** The engine has lost a write, and so perhaps those of other rows. */
  onLoss(): void
}

/**
 * Protects one row's record against data loss.
 *
 * Suppose that process A runs the 09:00 tick while B still waits for a slot, and then the engine loses
 * its data. B's copy shows that tick as due, so B would repeat it. A copy with open work is therefore
 * held back until A has had time to notice the loss, and to restore its newer copy.
 */
export class RecordWatch {
  readonly #host: WatchHost
  #state: RecordState = INTACT
  /** A rest that begins before this time ends with a read after a minute at most. */
  #localRecheckUntil: number

  constructor(host: WatchHost) {
    this.#host = host
    this.#localRecheckUntil = this.#localNow
  }

  get phase(): RecordState['phase'] {
    return this.#state.phase
  }

  get hasUncheckedWrite(): boolean {
    return this.#localNow < this.#localRecheckUntil
  }

  onRead(integrity: Integrity): void {
    const wasIntact = this.#state.phase === 'intact'
    if (wasIntact && integrity !== 'intact') this.#host.onLoss()
    if (integrity !== 'lost') this.#state = INTACT
    else if (wasIntact) this.#state = { phase: 'lost', localNoticedAt: this.#localNow }
  }

  /**
   * This process has acquired the job's mutex, so any recovery pause has ended. The others could
   * notice the loss during the pause, but try the mutex again only after their next list.
   */
  onLocked(): void {
    if (this.#state.phase !== 'lost') return
    const { settings, lister } = this.#host
    const localNoticedByAll = this.#state.localNoticedAt + settings.refreshMs
    const localHeldUntil =
      Math.max(localNoticedByAll, this.#localNow) + lister.durationMs + RESTORE_MS
    this.#state = { phase: 'restorable', localHeldUntil }
  }

  /**
   * A failover loses recent writes, so each is checked a minute later. A new timing is checked
   * twice: a `schedule` that still has the old one disputes it within a minute, and would take the
   * job over if this process did not remove that mark.
   */
  onWrite(before: History | undefined, after: History): void {
    this.#state = INTACT
    const checks = before && !isSameTiming(before.schedule, after.schedule) ? 2 : 1
    // This is the middle of the last rest, so that a slow step neither adds nor drops a check.
    const localUntil = this.#localNow + (checks - 0.5) * MAX_SLEEP_MS
    this.#localRecheckUntil = Math.max(this.#localRecheckUntil, localUntil)
  }

  /** For how long the step is left to processes that may have a newer copy. */
  holdMs(step: Step): number {
    return mayBeOutdated(step) ? this.#remainingHoldMs : 0
  }

  /** During the hold, a copy may be written back if it cannot be outdated, but no run may start. */
  mayStore(step: Step): boolean {
    return this.#remainingHoldMs === 0 || (step.start === undefined && !mayBeOutdated(step))
  }

  get #remainingHoldMs(): number {
    if (this.#state.phase !== 'restorable') return 0
    return Math.max(0, this.#state.localHeldUntil - this.#localNow)
  }

  get #localNow(): number {
    return this.#host.runtime.clock.now()
  }
}

/** Whether another process may already have done what the step would do to this one's copy. */
function mayBeOutdated({ basis, history, start, wakeAt, nowMs, hasUnstoredRun }: Step): boolean {
  // This process was running the job when the data was lost, so only it knows the outcome.
  if (hasUnstoredRun) return false
  if (start !== undefined || wakeAt <= nowMs) return true
  // A change alone is not enough. If A has run the tick, and the tenant has edited the row since,
  // holding A back too would let B restore its older copy first.
  return basis !== undefined && history !== basis && hasOpenWork(basis, nowMs)
}
