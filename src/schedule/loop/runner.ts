import { quote } from '../../core/contract/errors.ts'
import type { History, JobRun } from '../../core/jobs/history.ts'
import type { Mutex } from '../../core/locks/mutex.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { backoffMs, withJitter } from '../../core/timing/backoff.ts'
import { onAbort, untilAborted } from '../../core/util/abort.ts'
import { sharedState } from '../../core/util/copies.ts'
import { Claimer } from '../claiming/claimer.ts'
import { ControlsWatcher } from '../claiming/controls-watcher.ts'
import type { JobSource, Step } from '../claiming/source.ts'
import type { JobRunContext } from '../options/options.ts'
import { MAX_POLL_MS, MIN_POLL_MS } from '../timing/intervals.ts'
import { NEVER } from '../timing/ticks.ts'
import type { Cadence, Rest } from './cadence.ts'
import { Pacer } from './pacer.ts'

/** Longer than a server-wide recovery pause. */
const MAX_UNREGISTERED_MS = 65_000

const RECHECK_NOW: Rest = { reason: 'recheck', delayMs: 0 }

/** Where a job's errors go. `history` is the latest one that this process has seen. */
export interface Reporter {
  /** The Holdfast already schedules a job with this name. */
  onDuplicate(): void
  onRunFailure(error: unknown, run: JobRun, history: History | undefined): void
  /** Receives an error outside a run. */
  onStepFailure(error: unknown, history: History | undefined): void
  onStepSuccess?(): void
}

/** Everything in which the jobs of `schedule` and `scheduleEach` differ. */
interface RunnerParts {
  readonly job: (context: JobRunContext) => unknown
  readonly source: JobSource
  readonly cadence: Cadence
  readonly reporter: Reporter
}

/** What the schedules of one Holdfast share. */
interface Shared {
  /** The schedule of each name that was started last and has not been stopped. */
  readonly runners: Map<string, Runner>
  readonly pacer: Pacer
  readonly controls: ControlsWatcher
}

export function sharedOf(runtime: Runtime): Shared {
  return sharedState<Shared>(runtime, 'schedules', () => {
    const controls = new ControlsWatcher(runtime)
    return { runners: new Map(), pacer: new Pacer(runtime, controls), controls }
  })
}

type LoopState =
  /** In `woken`, the next step follows without a rest, because any current one may be outdated. */
  | { readonly phase: 'stepping' | 'woken' | 'stopped' }
  /** A rest is only a promise, because an `AbortController` for each job takes too much memory. */
  | { readonly phase: 'resting'; readonly resume: () => void }

/** The loop of one job in this process: a step, a rest, and so on. See docs/internals/scheduler.md. */
export class Runner {
  readonly #runtime: Runtime
  readonly #name: string
  readonly #cadence: Cadence
  readonly #reporter: Reporter
  readonly #claimer: Claimer
  readonly #shared: Shared
  #state: LoopState = { phase: 'woken' }
  #loop: Promise<void> | undefined
  /** Consecutive steps that did not get the mutex. */
  #polls = 0
  /** Makes room for the step of another job. */
  #endTurn: (() => void) | undefined

  constructor(mutex: Mutex, { job, source, cadence, reporter }: RunnerParts) {
    this.#runtime = mutex.runtime
    this.#name = mutex.name
    this.#cadence = cadence
    this.#reporter = reporter
    this.#shared = sharedOf(this.#runtime)
    this.#claimer = new Claimer(mutex, source, {
      job: (context) => {
        this.#endTurn?.()
        return job(context)
      },
      isExternal: false,
      readControls: () => this.#shared.controls.read(cadence.priority === 'blocking'),
      // An outage can hang every run that has a slot, and those must not stop the other rows.
      onLeaseEnd: () => cadence.endStep(),
      onLateReturn: () => this.wake(),
      onFailure: (error, run) => reporter.onRunFailure(error, run, this.#claimer.record.latest),
    })
  }

  /** Takes steps until `signal` aborts. That also interrupts a step, but not a run. */
  start(signal: AbortSignal): void {
    const { runners } = this.#shared
    if (runners.has(this.#name)) this.#reporter.onDuplicate()
    runners.set(this.#name, this)
    // Jobs must not inherit the locks of the code that scheduled them.
    this.#runtime.reentry.runOutside(() => {
      this.#loop = this.#runUntilStopped(signal)
    })
  }

  /** Whether the calling code is part of this schedule's current run. */
  get isInsideJob(): boolean {
    const own = this.#claimer.run?.entry.identity
    const { leases = [], abortedLease } = this.#runtime.reentry
    // The job may await an abort listener, which matters only if the run outlives its lease.
    const entries = abortedLease?.onRetake ? [abortedLease.entry, ...leases] : leases
    return entries.some(({ identity }) => identity === own)
  }

  /** Takes another step as soon as possible. */
  wake(): void {
    if (this.#state.phase !== 'stopped') this.#interruptRest('woken')
  }

  /** Takes no further step. Abort the signal first, or a step in progress can still start a run. */
  async stop(): Promise<void> {
    const { runners } = this.#shared
    if (runners.get(this.#name) === this) runners.delete(this.#name)
    this.#interruptRest('stopped')
    if (!this.isInsideJob) await this.#loop
  }

  async #runUntilStopped(signal: AbortSignal): Promise<void> {
    const ignoreSignal = onAbort(signal, () => this.#interruptRest('stopped'))
    const ignoreControls = this.#shared.controls.subscribe((controls) => {
      if (this.#claimer.record.receive(controls.get(this.#name))) this.wake()
    })
    while (!signal.aborted && this.#state.phase !== 'stopped') {
      await this.#rest(await this.#tryStep(signal))
    }
    ignoreControls()
    ignoreSignal()
    await this.#checkHandedBack()
  }

  #rest(rest: Rest): Promise<void> | undefined {
    if (this.#state.phase !== 'stepping') return undefined
    return new Promise((resume) => {
      this.#state = { phase: 'resting', resume }
      this.#cadence.startRest(rest, () => this.wake())
    })
  }

  #interruptRest(phase: 'woken' | 'stopped'): void {
    const before = this.#state
    this.#state = { phase }
    if (before.phase !== 'resting') return
    this.#cadence.endRest()
    before.resume()
  }

  /** Never rejects. */
  async #tryStep(signal: AbortSignal): Promise<Rest> {
    this.#state = { phase: 'stepping' }
    try {
      const rest = await this.#step(signal)
      this.#reporter.onStepSuccess?.()
      return rest
    } catch (error) {
      if (!signal.aborted) this.#reporter.onStepFailure(error, this.#claimer.record.latest)
      return { reason: 'outage', delayMs: this.#pollDelayMs() }
    } finally {
      this.#endStep()
    }
  }

  /** Makes room for other jobs. */
  #endStep(): void {
    this.#endTurn?.()
    this.#endTurn = undefined
    this.#cadence.endStep()
  }

  async #step(signal: AbortSignal): Promise<Rest> {
    const { pacer } = this.#shared
    // 1. Jobs that share a tick take turns, so that they overload neither the process nor the engine.
    const turn = pacer.turn(this.#cadence.priority !== 'background')
    void turn.then((end) => signal.aborted && end())
    this.#endTurn = await untilAborted(signal, turn)
    if (signal.aborted) return RECHECK_NOW
    // 2. While another process runs the job, the record cannot change.
    const standbyMs = await untilAborted(signal, this.#claimer.standBy())
    if (signal.aborted) return RECHECK_NOW
    if (standbyMs !== undefined) return { reason: 'recheck', delayMs: standbyMs }
    // 3. Most steps find nothing to do, so the first plan is made without the mutex.
    const planned = await untilAborted(signal, this.#claimer.readAndPlan())
    if (planned === undefined) return RECHECK_NOW
    pacer.measure(planned.localSentAt, this.#endTurn)
    const holdMs = this.#cadence.holdMs(planned)
    if (holdMs > 0) return { reason: 'recheck', delayMs: holdMs }
    const mustWait = this.#claimer.awaitsStandIn()
    if (!planned.needsLock) return this.#afterPlan(planned)
    if (mustWait) return this.#afterRefusal(planned, 'unavailable')
    // 4. Only a second plan, under the mutex, is stored and run.
    const result = await this.#claimer.tryUnderLock(planned, signal)
    if (result.status === 'planned') return this.#afterPlan(result.step)
    if (result.status === 'ended') return this.#afterRun()
    if (result.status === 'recovering')
      await this.#claimer.storeAfterPause(signal, () => this.#endStep())
    return this.#afterRefusal(planned, result.status)
  }

  #afterPlan({ wakeAt, localWakeAt }: Pick<Step, 'wakeAt' | 'localWakeAt'>): Rest {
    this.#polls = 0
    // The run is kept, with its error, so that a read can find and repair the loss of its outcome.
    if (this.#claimer.run?.isStored && !this.#cadence.rereadsSoon) this.#claimer.run = undefined
    if (wakeAt === NEVER) return { reason: 'no work' }
    return { reason: 'not due', delayMs: localWakeAt - this.#runtime.clock.now(), dueAt: wakeAt }
  }

  #afterRun(): Rest {
    this.#polls = 0
    const next = this.#cadence.readsAfterSuccess ? undefined : this.#claimer.planAfterSuccess()
    return next ? this.#afterPlan(next) : RECHECK_NOW
  }

  #afterRefusal({ localWakeAt, start }: Step, status: 'unavailable' | 'recovering'): Rest {
    const localNow = this.#runtime.clock.now()
    this.#checkRegistered(localNow)
    const untilNextMs = localWakeAt - localNow
    const delayMs = Math.min(this.#pollDelayMs(), untilNextMs > 0 ? untilNextMs : MAX_POLL_MS)
    if (status === 'recovering') return { reason: 'outage', delayMs }
    return { reason: start ? 'contended' : 'recheck', delayMs }
  }

  /** Without a history the job cannot be listed as overdue, so only this process can report it. */
  #checkRegistered(localNow: number): void {
    if (this.#claimer.record.latest !== undefined) return
    if (localNow - (this.#claimer.localFirstReadAt as number) <= MAX_UNREGISTERED_MS) return
    throw new Error(
      `The schedule cannot start, because lock ${quote(this.#name)} has been unavailable ` +
        'for over a minute. Inspect the lock, or give the job a name that no other lock uses.',
    )
  }

  /** A stopped schedule cannot correct the record under a later lease. */
  async #checkHandedBack(): Promise<void> {
    const { run, record } = this.#claimer
    if (run?.phase !== 'handed back') return
    await run.lease.keepAlive.releasing?.catch(() => undefined)
    if (run.isStored) return
    const error = new Error(
      `A tick of job ${quote(this.#name)} did not start, and the engine did not confirm ` +
        'that it was handed back. If holdfast jobs lists it as interrupted, only a retry runs it.',
    )
    this.#reporter.onRunFailure(error, run.entry, record.latest)
  }

  #pollDelayMs(): number {
    return withJitter(backoffMs(this.#polls++, MIN_POLL_MS, MAX_POLL_MS), this.#runtime.random)
  }
}
