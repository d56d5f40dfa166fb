import { type History, timingOf } from '../../core/jobs/history.ts'
import { runsToRetry } from '../../core/jobs/owed.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import type { Reading } from '../claiming/record.ts'
import type { Step } from '../claiming/source.ts'
import type { FamilySettings } from '../options/options.ts'
import { hasOpenWork } from '../planning/lost-history.ts'
import type { Plan } from '../planning/plan.ts'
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

/** What this process knows while the engine lacks the record. Times are on the engine's clock. */
interface Loss {
  readonly noticedAt: number
  /** The engine has the record of any run that started after this time. */
  readonly happenedBy: number | undefined
  /** The latest plan for the copy. */
  plan?: Plan
}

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
 * held back until A has had time to notice the loss, and to restore its newer copy. A tick that
 * fell due after the loss is not held back, because the engine would have the record of its run.
 */
export class RecordWatch {
  readonly #host: WatchHost
  #state: RecordState = INTACT
  /** A rest that begins before this time ends with a read after a minute at most. */
  #localRecheckUntil: number
  #loss: Loss | undefined
  /** When the engine last had the record, on its clock. */
  #intactAt = 0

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

  onRead(reading: Reading): void {
    const { integrity, nowMs } = reading
    if (integrity !== 'lost') this.#intactAt = nowMs
    this.#loss = integrity === 'lost' ? this.#dateLoss(reading) : undefined
    const wasIntact = this.#state.phase === 'intact'
    if (wasIntact && integrity !== 'intact') this.#host.onLoss()
    if (integrity !== 'lost') this.#state = INTACT
    else if (wasIntact) this.#state = { phase: 'lost', localNoticedAt: this.#localNow }
  }

  onPlan(plan: Plan): void {
    if (this.#loss) this.#loss.plan = plan
  }

  /** A tick that is due by `nowMs` or awaits a retry, and that the engine's record lacks. */
  findUnstoredTick(nowMs: number): number | undefined {
    const { start, history } = this.#loss?.plan ?? {}
    if (history === undefined) return undefined
    if (start !== undefined) return start.tick
    const { nextTick, runs } = history
    return nextTick !== null && nextTick <= nowMs ? nextTick : runsToRetry(runs)[0]?.tick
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
    this.#loss = undefined
    this.#intactAt = after.revision
    const checks = before && !isSameTiming(before.schedule, after.schedule) ? 2 : 1
    // This is the middle of the last rest, so that a slow step neither adds nor drops a check.
    const localUntil = this.#localNow + (checks - 0.5) * MAX_SLEEP_MS
    this.#localRecheckUntil = Math.max(this.#localRecheckUntil, localUntil)
  }

  /** For how long the step is left to processes that may have a newer copy. */
  holdMs(step: Step): number {
    return mayBeOutdated(step) && !this.#fellDueAfterLoss(step) ? this.#remainingHoldMs : 0
  }

  /** During the hold, a copy may be written back if it cannot be outdated, but no run may start. */
  mayStore(step: Step): boolean {
    if (this.#remainingHoldMs === 0 || this.#fellDueAfterLoss(step)) return true
    return step.start === undefined && !mayBeOutdated(step)
  }

  /**
   * A loss precedes the read that notices it, and the recovery pause that it causes. Either time is
   * used only for as long as noticing and a pause can take, because a flush may have followed since.
   */
  #dateLoss({ nowMs, recoveredAt = 0 }: Reading): Loss {
    const noticedAt = this.#loss?.noticedAt ?? nowMs
    const oldest = nowMs - 2 * (MAX_SLEEP_MS + this.#host.settings.refreshMs)
    const time = recoveredAt > Math.max(this.#intactAt, oldest) ? recoveredAt : noticedAt
    return { noticedAt, happenedBy: time > oldest ? time : undefined }
  }

  #fellDueAfterLoss({ basis, history, start }: Step): boolean {
    const time = this.#loss?.happenedBy
    if (time === undefined || basis === undefined || hasOpenWork(basis, time)) return false
    // The plan can add work that the copy lacks: a request, or an earlier tick of an edited row.
    if (hasOpenWork(history, time) || !isSameTiming(timingOf(basis), timingOf(history)))
      return false
    return start === undefined || (start.requestedAt === undefined && start.tick > time)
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
