import { withControls } from '../../core/jobs/controls.ts'
import { endOf, type History } from '../../core/jobs/history.ts'
import type { Mutex } from '../../core/locks/mutex.ts'
import type { JobRecord, Reading } from '../claiming/record.ts'
import type { ClaimerState, JobSource, Step } from '../claiming/source.ts'
import { FixedSource, withoutRow } from '../fixed/fixed-source.ts'
import type { ScheduleSettings } from '../options/options.ts'
import { CONTENTION_MS } from '../timing/intervals.ts'
import { type CallPlan, planCall } from './call-plan.ts'
import { type Arrival, tickOfCall } from './trigger.ts'
import { callerConflictWarning, triggerWarning } from './warnings.ts'

/** The engine's clock decides which tick a call is for, so that is unknown until it replies. */
type CallState =
  | { readonly phase: 'connecting' }
  | { readonly phase: 'assigned'; readonly tick: number; readonly wasOpen: boolean }

type CallOptions = Pick<Arrival, 'retryFailed' | 'systemZone'>

/** One call of `runTick` as the source of a job. Its first read assigns the call to a tick. */
export class CallSource extends FixedSource implements JobSource<CallPlan> {
  /** Whether this call has started the job. */
  hasRun = false
  /** Whether this call has found another process's run in progress. */
  hasSeenRun = false
  readonly #mutex: Mutex
  readonly #options: CallOptions
  readonly #localCalledAt: number
  #state: CallState = { phase: 'connecting' }

  constructor(mutex: Mutex, settings: ScheduleSettings, options: CallOptions) {
    super(mutex, settings, { state: () => ({ scheduledAt: this.tick - 1 }) })
    this.#mutex = mutex
    this.#options = options
    this.#localCalledAt = mutex.runtime.clock.now()
  }

  /** Only steps use it, and they follow the first reply. */
  get tick(): number {
    return (this.#state as CallState & { phase: 'assigned' }).tick
  }

  /** Whether the tick had been neither started nor skipped when the call arrived. */
  get wasOpen(): boolean {
    return this.#state.phase === 'assigned' && this.#state.wasOpen
  }

  override onRead(reading: Reading, record: JobRecord): void {
    super.onRead(reading, record)
    if (this.#state.phase === 'connecting') this.#assignTick(reading.nowMs, record)
  }

  override plan(stored: History | undefined, state: ClaimerState): CallPlan {
    const { settings, tick, hasSeenRun } = this
    const rerunsFailed = this.#options.retryFailed && !this.hasRun
    const next = planCall(stored, settings, state, { tick, rerunsFailed, hasSeenRun })
    return withoutRow(stored, next, settings.ticks)
  }

  override mayStore(step: Step): boolean {
    return step.nowMs >= this.earliestSkipAt(step)
  }

  /** When the plan may be stored, if it skips a later tick that a run overlapped. */
  earliestSkipAt({ overlap }: Step): number {
    if (overlap === undefined || overlap.tick <= this.tick) return 0
    return endOf(overlap.run) + CONTENTION_MS
  }

  #assignTick(nowMs: number, record: JobRecord): void {
    const { settings } = this
    const { name, runtime } = this.#mutex
    const { retryFailed, systemZone } = this.#options
    const calledAt = Math.round(nowMs - (runtime.clock.now() - this.#localCalledAt))
    const history = record.latest
    const tick = tickOfCall(settings, history, nowMs) ?? nowMs
    this.#state = { phase: 'assigned', tick, wasOpen: (history?.cursor ?? 0) < tick }
    const arrival = { calledAt, tick, history, retryFailed, systemZone }
    // An operator starts a requested run by calling the trigger by hand, at any time.
    const { controls } = history ? withControls(history, record.controls) : {}
    const findings = [
      callerConflictWarning(name, settings.ticks, arrival),
      controls?.requests.length ? undefined : triggerWarning(name, settings, arrival),
    ]
    for (const finding of findings) if (finding !== undefined) runtime.warn(finding)
  }
}
