import { acquireAndStart } from '../core/acquire/start.ts'
import { sleep } from '../core/contract/clock.ts'
import { quote } from '../core/contract/errors.ts'
import { readControlsIfAllowed } from '../core/jobs/controls.ts'
import { describeFailure, summarizeFailure } from '../core/jobs/failure.ts'
import { startRun } from '../core/jobs/history.ts'
import { Lease } from '../core/lease/lease.ts'
import type { Runtime } from '../core/lease/runtime.ts'
import type { Mutex } from '../core/locks/mutex.ts'
import { backoffMs, withJitter } from '../core/timing/backoff.ts'
import { anySignal, onAbort, untilAborted } from '../core/util/abort.ts'
import { ControlsWatcher } from './controls-watcher.ts'
import { MAX_POLL_MS, MAX_SLEEP_MS } from './intervals.ts'
import type { JobRunContext, ScheduleSettings } from './options.ts'
import { Pacer } from './pacer.ts'
import { type Plan, plan } from './plan.ts'
import { JobRecord } from './record.ts'
import { Run } from './run.ts'
import { conflictWarning, duplicateWarning, failureWarning, timingWarnings } from './warnings.ts'

const MIN_POLL_MS = 50

/** Longer than a server-wide recovery pause. */
const MAX_UNREGISTERED_MS = 65_000

interface Step extends Plan {
  readonly nowMs: number
  /** When `nowMs` arrived, on the local clock. */
  readonly readAt: number
  /** `wakeAt` on the local clock. */
  readonly localWakeAt: number
  readonly needsLock: boolean
}

/** What the schedules of one Holdfast share. */
interface Shared {
  /** The schedule of each name that was started last and has not been stopped. */
  readonly runners: Map<string, Runner>
  readonly pacer: Pacer
  readonly controls: ControlsWatcher
}

const shared = new WeakMap<Runtime, Shared>()

/** One process's part in a schedule. See "Scheduled jobs" in docs/internals/core.md. */
export class Runner {
  readonly #runtime: Runtime
  readonly #mutex: Mutex
  readonly #settings: ScheduleSettings
  readonly #job: (context: JobRunContext) => unknown
  readonly #record: JobRecord
  readonly #shared: Shared
  readonly #createdAt: number
  readonly #stopped = new AbortController()
  #loop: Promise<void> | undefined
  /** The latest run that this process claimed. */
  #run: Run | undefined
  /** Consecutive steps that did not get the mutex. */
  #polls = 0
  /** When the engine first replied. */
  #firstReadAt: number | undefined
  #hasWarned = false

  constructor(mutex: Mutex, settings: ScheduleSettings, job: (context: JobRunContext) => unknown) {
    this.#runtime = mutex.runtime
    this.#mutex = mutex
    this.#settings = settings
    this.#job = job
    this.#record = new JobRecord(mutex.runtime, mutex.name, settings.ticks.timing)
    const { clock } = this.#runtime
    this.#createdAt = clock.now()
    this.#shared = shared.get(this.#runtime) ?? {
      runners: new Map(),
      pacer: new Pacer(clock),
      controls: new ControlsWatcher(this.#runtime),
    }
    shared.set(this.#runtime, this.#shared)
  }

  start(): void {
    const { name } = this.#mutex
    const { runners } = this.#shared
    if (runners.has(name)) this.#runtime.warn(duplicateWarning(name))
    runners.set(name, this)
    // Jobs must not inherit the locks of the code that scheduled them.
    this.#runtime.reentry.runOutside(() => {
      this.#loop = this.#runUntilStopped()
    })
  }

  async stop(): Promise<void> {
    const { name } = this.#mutex
    const { runners } = this.#shared
    if (runners.get(name) === this) runners.delete(name)
    this.#stopped.abort()
    const isInsideJob = this.#run && this.#runtime.reentry.leases?.includes(this.#run.lease)
    if (!isInsideJob) await this.#loop
  }

  async #runUntilStopped(): Promise<void> {
    const { clock, stopping } = this.#runtime
    const [signal, dispose] = anySignal([this.#stopped.signal, stopping])
    let wake = new AbortController()
    onAbort(signal, () => wake.abort())
    const unsubscribe = this.#shared.controls.subscribe((controls) => {
      if (this.#record.receive(controls.get(this.#mutex.name))) wake.abort()
    })
    let isFailing = false
    while (!signal.aborted) {
      if (wake.signal.aborted) wake = new AbortController()
      let delayMs: number
      try {
        delayMs = await this.#step(signal)
        isFailing = false
      } catch (error) {
        if (!signal.aborted && !isFailing) void this.#report(error)
        isFailing = true
        delayMs = this.#pollDelayMs()
      }
      await sleep(clock, Math.min(delayMs, MAX_SLEEP_MS), wake.signal).catch(() => undefined)
    }
    unsubscribe()
    dispose()
    await this.#checkHandedBack()
  }

  /** Resolves to the time until the next step. */
  async #step(signal: AbortSignal): Promise<number> {
    await untilAborted(signal, this.#shared.pacer.turn())
    if (signal.aborted) return 0
    const planned = await untilAborted(signal, this.#readAndPlan())
    if (planned === undefined) return 0
    const wakeAt = planned.needsLock
      ? await this.#tryUnderLock(planned, signal)
      : planned.localWakeAt
    const now = this.#runtime.clock.now()
    if (wakeAt === undefined) {
      this.#checkRegistered(now)
      const untilNextMs = planned.localWakeAt - now
      return Math.min(this.#pollDelayMs(), untilNextMs > 0 ? untilNextMs : MAX_POLL_MS)
    }
    this.#polls = 0
    return wakeAt - now
  }

  /** Without a history the job cannot be listed as overdue, so only this process can report it. */
  #checkRegistered(now: number): void {
    if (this.#record.latest !== undefined) return
    if (now - (this.#firstReadAt as number) <= MAX_UNREGISTERED_MS) return
    throw new Error(
      `The schedule cannot start, because lock ${quote(this.#mutex.name)} has been unavailable ` +
        'for over a minute. Inspect the lock, or give the job a name that no other lock uses.',
    )
  }

  /** A stopped schedule cannot correct the record under a later lease. */
  async #checkHandedBack(): Promise<void> {
    const run = this.#run
    if (run?.phase !== 'handed back') return
    await run.lease.keepAlive.releasing?.catch(() => undefined)
    if (run.isStored) return
    const error = new Error(
      `A tick of job ${quote(this.#mutex.name)} did not start, and the engine did not confirm ` +
        'that it was handed back. If holdfast jobs lists it as interrupted, only a retry runs it.',
    )
    void this.#report(error, run)
  }

  #pollDelayMs(): number {
    return withJitter(backoffMs(this.#polls++, MIN_POLL_MS, MAX_POLL_MS), this.#runtime.random)
  }

  async #readAndPlan(dueBy: number = Number.POSITIVE_INFINITY): Promise<Step> {
    // Controls that arrive during the read could be newer than `nowMs`. They wake the next step.
    const { controls } = this.#record
    const { stored, nowMs } = await this.#record.read()
    const now = this.#runtime.clock.now()
    this.#warnOfTiming(nowMs)
    this.#firstReadAt ??= now
    const { latest, isRegistered } = this.#record
    const run = this.#run
    const next = plan(latest && (run?.applyTo(latest) ?? latest), this.#settings, {
      nowMs,
      dueBy: Math.min(dueBy, nowMs),
      scheduledAt: Math.floor(nowMs - (now - this.#createdAt)),
      isRegistered,
      ownIdentity: run?.entry.identity,
      controls,
    })
    const needsLock = next.history !== stored || next.start !== undefined
    // The record needs no correction, so it has whatever it will ever get of that run.
    if (run !== undefined && !needsLock) run.isStored = true
    return { ...next, nowMs, readAt: now, localWakeAt: now + next.wakeAt - nowMs, needsLock }
  }

  #warnOfTiming(nowMs: number): void {
    const { name } = this.#mutex
    const { ticks } = this.#settings
    const findings = this.#firstReadAt === undefined ? timingWarnings(name, ticks, nowMs) : []
    for (const finding of [...findings, conflictWarning(name, ticks.timing, this.#record, nowMs)]) {
      if (finding !== undefined) this.#runtime.warn(finding)
    }
  }

  /** Resolves to the local time of the next step, or to `undefined` if the mutex is unavailable. */
  #tryUnderLock(planned: Step, signal: AbortSignal): Promise<number | undefined> {
    // Storing the claim takes round trips, so the lease is checked again as the job starts.
    return acquireAndStart<Lease | number | undefined, number | undefined>(this.#runtime, {
      timeoutMs: 0,
      signal: undefined,
      acquire: async () => {
        const lease = await this.#mutex.attempt({ signal }, 0)
        if (!(lease instanceof Lease)) return undefined
        lease.keepAlive.markUnused()
        // A shutdown that waits for running work also has to wait for the claim.
        lease.keepAlive.hasCallback = true
        let result: Lease | number | undefined
        try {
          result = await this.#storePlan(lease, planned, signal)
          return result
        } finally {
          if (result !== lease) await lease.discard()
        }
      },
      start: async (result) => {
        if (!(result instanceof Lease)) return result
        const run = this.#run as Run
        await (signal.aborted || run.isLate ? result.discard() : run.execute(this.#job))
        return this.#runtime.clock.now()
      },
    })
  }

  /** Plans again under the lease. Resolves to the lease after a claim, or else to when to wake. */
  async #storePlan(
    lease: Lease,
    planned: Step,
    signal: AbortSignal,
  ): Promise<Lease | number | undefined> {
    // A pause applies from the moment it is stored, not from the next poll.
    const dueBy = planned.nowMs + Math.floor(this.#runtime.clock.now() - planned.readAt)
    this.#record.receive((await readControlsIfAllowed(this.#runtime)).get(lease.name))
    const sentAt = this.#runtime.clock.now()
    const { history, start, needsLock, nowMs, localWakeAt } = await this.#readAndPlan(dueBy)
    if (!needsLock || signal.aborted) return localWakeAt
    if (start === undefined) {
      return (await this.#record.write(lease, history, nowMs)) ? localWakeAt : undefined
    }
    const { retries, startDeadlineMs } = this.#settings
    const entry = startRun(this.#runtime, lease, { ...start, retries }, nowMs)
    const run: Run = new Run(this.#runtime, this.#record, {
      lease,
      history: { ...history, runs: [entry, ...history.runs] },
      startBy: start.requestedAt ? undefined : sentAt + start.tick + startDeadlineMs - nowMs,
      onFailure: (error) => void this.#report(error, run),
    })
    this.#run = run
    return (await run.claim()) ? lease : undefined
  }

  /** Never rejects. */
  async #report(error: unknown, run?: Run): Promise<void> {
    const { name } = this.#mutex
    const { onError } = this.#settings
    if (onError === undefined) return this.#reportUnhandled(error)
    try {
      const context = run && { tick: new Date(run.entry.tick), attempt: run.entry.attempt }
      await onError(error, { name, ...context })
    } catch (handlerError) {
      this.#reportUnhandled(handlerError)
    }
  }

  #reportUnhandled(error: unknown): void {
    const { name } = this.#mutex
    const { events, warn } = this.#runtime
    if (events.hasListeners('error')) return events.emit('error', { name, error })
    if (this.#hasWarned) return
    this.#hasWarned = true
    warn(failureWarning(name, summarizeFailure(describeFailure(error))))
  }
}
