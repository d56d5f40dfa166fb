import { sleep } from '../../core/contract/clock.ts'
import { quote } from '../../core/contract/errors.ts'
import type { Mutex } from '../../core/locks/mutex.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { backoffMs, withJitter } from '../../core/timing/backoff.ts'
import { anySignal, onAbort, untilAborted } from '../../core/util/abort.ts'
import { sharedState } from '../../core/util/copies.ts'
import { FailureSeries } from '../../core/warnings/failure-series.ts'
import { Claimer, type StepResult } from '../claiming/claimer.ts'
import { ControlsWatcher } from '../claiming/controls-watcher.ts'
import type { Run } from '../claiming/run.ts'
import type { JobRunContext, ScheduleSettings } from '../options/options.ts'
import { reportError } from '../options/report-error.ts'
import type { Row } from '../rows/row.ts'
import { MAX_POLL_MS, MAX_SLEEP_MS, MIN_POLL_MS } from '../timing/intervals.ts'
import { duplicateWarning, failureWarning } from '../warnings.ts'
import { Pacer } from './pacer.ts'

/** Longer than a server-wide recovery pause. */
const MAX_UNREGISTERED_MS = 65_000

/** What the schedules of one Holdfast share. */
interface Shared {
  /** The schedule of each name that was started last and has not been stopped. */
  readonly runners: Map<string, Runner>
  readonly pacer: Pacer
  readonly controls: ControlsWatcher
}

/** The time until the next step. See `Row.rest` for `dueAt`, which only rows use. */
interface Rest {
  readonly delayMs: number
  readonly dueAt?: number | undefined
  /** Whether the engine is failing or recovering. A row then waits for its next list instead. */
  readonly isOutage?: boolean
}

/** One process's part in a schedule. See "Scheduled jobs" in docs/internals/core.md. */
export class Runner {
  readonly #runtime: Runtime
  readonly #mutex: Mutex
  readonly #settings: ScheduleSettings
  readonly #claimer: Claimer
  readonly #shared: Shared
  readonly #stopped = new AbortController()
  readonly #row: Row | undefined
  #wake = new AbortController()
  #loop: Promise<void> | undefined
  /** Consecutive steps that did not get the mutex. */
  #polls = 0
  #series: FailureSeries | undefined
  /** Makes room for the step of another job. */
  #endTurn: (() => void) | undefined

  constructor(
    mutex: Mutex,
    settings: ScheduleSettings,
    job: (context: JobRunContext) => unknown,
    row?: Row,
  ) {
    this.#row = row
    this.#runtime = mutex.runtime
    this.#mutex = mutex
    this.#settings = settings
    const { clock } = this.#runtime
    const createdAt = clock.now()
    this.#shared = sharedState<Shared>(this.#runtime, 'schedules', () => {
      const controls = new ControlsWatcher(this.#runtime)
      return { runners: new Map(), pacer: new Pacer(this.#runtime, controls), controls }
    })
    this.#claimer = new Claimer(mutex, settings, {
      job: (context) => {
        this.#endTurn?.()
        return job(context)
      },
      controls: this.#shared.controls,
      row,
      isExternal: false,
      state: (nowMs) => ({
        scheduledAt: row?.addedAt ?? Math.floor(nowMs - (clock.now() - createdAt)),
      }),
      onFailure: (error, run) => this.#report(error, run),
    })
  }

  start(): void {
    const { name } = this.#mutex
    const { runners } = this.#shared
    if (runners.has(name)) this.#runtime.warn(duplicateWarning(name, this.#row?.family))
    runners.set(name, this)
    // Jobs must not inherit the locks of the code that scheduled them.
    this.#runtime.reentry.runOutside(() => {
      this.#loop = this.#runUntilStopped()
    })
  }

  /** Whether the calling code is part of this schedule's current run. */
  get isInsideJob(): boolean {
    const { run } = this.#claimer
    return run !== undefined && this.#runtime.reentry.leases?.includes(run.lease) === true
  }

  /** Takes another step as soon as possible. */
  wake(): void {
    this.#wake.abort()
  }

  async stop(): Promise<void> {
    const { name } = this.#mutex
    const { runners } = this.#shared
    if (runners.get(name) === this) runners.delete(name)
    this.#stopped.abort()
    if (!this.isInsideJob) await this.#loop
  }

  async #runUntilStopped(): Promise<void> {
    const { stopping } = this.#runtime
    const [signal, dispose] = anySignal([this.#stopped.signal, stopping])
    onAbort(signal, () => this.wake())
    const unsubscribe = this.#shared.controls.subscribe((controls) => {
      if (this.#claimer.record.receive(controls.get(this.#mutex.name))) this.wake()
    })
    while (!signal.aborted) {
      if (this.#wake.signal.aborted) this.#wake = new AbortController()
      let rest: Rest
      try {
        rest = await this.#step(signal)
        this.#series = undefined
      } catch (error) {
        if (!signal.aborted) this.#onStepFailure(error)
        rest = { delayMs: this.#pollDelayMs(), isOutage: true }
      }
      this.#endTurn?.()
      await this.#rest(rest)
    }
    this.#row?.releaseSlot()
    unsubscribe()
    dispose()
    await this.#checkHandedBack()
  }

  async #step(signal: AbortSignal): Promise<Rest> {
    const { pacer } = this.#shared
    // Thousands of rows that only read or register must not delay a tick.
    const turn = pacer.turn(this.#row?.hasSlot ?? true)
    void turn.then((end) => signal.aborted && end())
    this.#endTurn = await untilAborted(signal, turn)
    if (signal.aborted) return { delayMs: 0 }
    const standbyMs = await untilAborted(signal, this.#claimer.standBy())
    if (signal.aborted || standbyMs !== undefined) return { delayMs: standbyMs ?? 0 }
    const planned = await untilAborted(signal, this.#claimer.readAndPlan())
    if (planned === undefined) return { delayMs: 0 }
    pacer.measure(planned.sentAt)
    const holdMs = this.#claimer.mayBeOutdated(planned) && this.#row?.lossHoldMs
    if (holdMs) return { delayMs: holdMs }
    const result: StepResult = planned.needsLock
      ? await this.#claimer.tryUnderLock(planned, signal)
      : { status: 'done', wakeAt: planned.localWakeAt, dueAt: planned.wakeAt }
    const now = this.#runtime.clock.now()
    if (result.status === 'done') {
      this.#polls = 0
      // A run holds its lease and a second copy of the history, which thousands of rows cannot keep.
      if (this.#row?.isWatching === false && this.#claimer.run?.isStored)
        this.#claimer.run = undefined
      return { delayMs: result.wakeAt - now, dueAt: result.dueAt }
    }
    this.#checkRegistered(now)
    const untilNextMs = planned.localWakeAt - now
    const delayMs = Math.min(this.#pollDelayMs(), untilNextMs > 0 ? untilNextMs : MAX_POLL_MS)
    // The list is already recent enough for work that was about to start.
    return { delayMs, dueAt: planned.start && 0, isOutage: result.status === 'recovering' }
  }

  #rest({ delayMs, dueAt, isOutage }: Rest): Promise<void> {
    const { signal } = this.#wake
    const row = this.#row
    if (row) return isOutage ? row.waitForNextList(signal) : row.rest(delayMs, dueAt, signal)
    return sleep(this.#runtime.clock, Math.min(delayMs, MAX_SLEEP_MS), signal).catch(() => {})
  }

  /** Without a history the job cannot be listed as overdue, so only this process can report it. */
  #checkRegistered(now: number): void {
    if (this.#claimer.record.latest !== undefined) return
    if (now - (this.#claimer.firstReadAt as number) <= MAX_UNREGISTERED_MS) return
    throw new Error(
      `The schedule cannot start, because lock ${quote(this.#mutex.name)} has been unavailable ` +
        'for over a minute. Inspect the lock, or give the job a name that no other lock uses.',
    )
  }

  /** A stopped schedule cannot correct the record under a later lease. */
  async #checkHandedBack(): Promise<void> {
    const { run } = this.#claimer
    if (run?.phase !== 'handed back') return
    await run.lease.keepAlive.releasing?.catch(() => undefined)
    if (run.isStored) return
    const error = new Error(
      `A tick of job ${quote(this.#mutex.name)} did not start, and the engine did not confirm ` +
        'that it was handed back. If holdfast jobs lists it as interrupted, only a retry runs it.',
    )
    this.#report(error, run)
  }

  #pollDelayMs(): number {
    return withJitter(backoffMs(this.#polls++, MIN_POLL_MS, MAX_POLL_MS), this.#runtime.random)
  }

  #onStepFailure(error: unknown): void {
    if (this.#row) return this.#row.host.onError(error, this.#row)
    const report = (): void => this.#report(error)
    if (this.#series === undefined) {
      this.#series = new FailureSeries(this.#runtime, 'Scheduling')
      this.#series.known = error
      report()
    }
    this.#series.add(this.#mutex.name, error, this.#settings.onError && report)
  }

  #report(error: unknown, run?: Run): void {
    const context = {
      name: this.#mutex.name,
      ...(this.#row && { id: this.#row.id }),
      ...(run && { tick: new Date(run.entry.tick), attempt: run.entry.attempt }),
    }
    void reportError(this.#runtime, this.#settings, error, context, (each) => this.#log(each, run))
  }

  #log(error: unknown, run: Run | undefined): void {
    // A success in any process ends a series, and an outage must not hide the job's own failure.
    const success = this.#claimer.record.latest?.lastSuccess
    const series = `${run ? 'run' : 'engine'} after ${success?.endedAt}`
    const warning = failureWarning(this.#mutex.name, error, series, this.#row?.family)
    const isLogged = this.#runtime.warn(warning)
    if (!isLogged && this.#series) this.#series.known = undefined
  }
}
