import { runAndRelease } from '../core/acquire/run.ts'
import { acquireAndStart } from '../core/acquire/start.ts'
import { sleep } from '../core/contract/clock.ts'
import { quote } from '../core/contract/errors.ts'
import {
  endRun,
  type History,
  type JobRun,
  type RunResult,
  readHistory,
  resultOf,
  startRun,
  summarizeError,
  writeHistory,
} from '../core/jobs/history.ts'
import type { Lease } from '../core/lease/lease.ts'
import type { Runtime } from '../core/lease/runtime.ts'
import type { Mutex } from '../core/locks/mutex.ts'
import { backoffMs, withJitter } from '../core/timing/backoff.ts'
import { anySignal, untilAborted } from '../core/util/abort.ts'
import type { JobContext, JobErrorContext, ScheduleSettings } from './options.ts'
import { MAX_POLL_MS, type Plan, plan } from './plan.ts'

const MIN_POLL_MS = 50

/** Bounds the effect of clock drift and suspension, and the time to restore a lost record. */
const MAX_SLEEP_MS = 60_000

/** Longer than a server-wide recovery pause. */
const MAX_UNREGISTERED_MS = 65_000

interface Step extends Plan {
  readonly nowMs: number
  readonly needsLock: boolean
}

/** One process's part in a schedule. See "Scheduled jobs" in docs/internals/core.md. */
export class Runner {
  readonly #runtime: Runtime
  readonly #mutex: Mutex
  readonly #settings: ScheduleSettings
  readonly #job: (context: JobContext) => unknown
  readonly #createdAt: number
  readonly #stopped = new AbortController()
  #loop: Promise<void> | undefined
  /** The newest history seen. It replaces the stored one if the engine loses data. */
  #history: History | undefined
  #ownRun: JobRun | undefined
  #lease: Lease | undefined
  /** Consecutive steps that did not get the mutex. */
  #polls = 0
  #firstRefusedAt: number | undefined
  #hasWarned = false

  constructor(mutex: Mutex, settings: ScheduleSettings, job: (context: JobContext) => unknown) {
    this.#runtime = mutex.runtime
    this.#mutex = mutex
    this.#settings = settings
    this.#job = job
    this.#createdAt = this.#runtime.clock.now()
  }

  start(): void {
    // Jobs must not inherit the locks of the code that scheduled them.
    this.#runtime.reentry.runOutside(() => {
      this.#loop = this.#runUntilStopped()
    })
  }

  async stop(): Promise<void> {
    this.#stopped.abort()
    const lease = this.#lease
    const isInsideJob = lease && this.#runtime.reentry.find(lease.name, lease.shape, 1) === lease
    if (!isInsideJob) await this.#loop
  }

  async #runUntilStopped(): Promise<void> {
    const runtime = this.#runtime
    const [signal, dispose] = anySignal([this.#stopped.signal, runtime.closing])
    const isActive = (): boolean => !signal.aborted && !runtime.draining
    let isFailing = false
    while (isActive()) {
      let delayMs: number
      try {
        delayMs = await this.#step(signal)
        isFailing = false
      } catch (error) {
        if (isActive() && !isFailing) void this.#report(error)
        isFailing = true
        delayMs = this.#pollDelayMs()
      }
      await sleep(runtime.clock, Math.min(delayMs, MAX_SLEEP_MS), signal).catch(() => undefined)
    }
    dispose()
  }

  /** Resolves to the time until the next step. */
  async #step(signal: AbortSignal): Promise<number> {
    const step = await untilAborted(signal, this.#readAndPlan())
    if (step === undefined) return 0
    const { needsLock, nowMs, wakeAt } = step
    if (needsLock && !(await this.#tryUnderLock(signal))) {
      this.#checkRegistered()
      return Math.min(this.#pollDelayMs(), this.#settings.ticks.after(nowMs) - nowMs)
    }
    this.#polls = 0
    return needsLock ? 0 : wakeAt - nowMs
  }

  /** Without a history the job cannot be listed as overdue, so only this process can report it. */
  #checkRegistered(): void {
    if (this.#history !== undefined) return
    const now = this.#runtime.clock.now()
    this.#firstRefusedAt ??= now
    if (now - this.#firstRefusedAt <= MAX_UNREGISTERED_MS) return
    throw new Error(
      `The schedule cannot start, because lock ${quote(this.#mutex.name)} has been unavailable ` +
        'for over a minute. Inspect the lock, or give the job a name that no other lock uses.',
    )
  }

  #pollDelayMs(): number {
    return withJitter(backoffMs(this.#polls++, MIN_POLL_MS, MAX_POLL_MS), this.#runtime.random)
  }

  async #readAndPlan(): Promise<Step> {
    const { history: stored, nowMs } = await readHistory(this.#runtime, this.#mutex.name)
    if (stored && stored.revision >= (this.#history?.revision ?? 0)) this.#history = stored
    const scheduledAt = Math.floor(nowMs - (this.#runtime.clock.now() - this.#createdAt))
    const next = plan(this.#history, this.#settings, { nowMs, scheduledAt, ownRun: this.#ownRun })
    return { ...next, nowMs, needsLock: next.history !== stored || next.start !== undefined }
  }

  /** Resolves to whether the mutex was available. */
  async #tryUnderLock(signal: AbortSignal): Promise<boolean> {
    // Recording the start takes round trips, so the lease is checked again as the job starts.
    return await acquireAndStart<Lease | boolean, boolean>(this.#runtime, {
      timeoutMs: 0,
      signal: undefined,
      acquire: async () => {
        const lease = await this.#mutex.tryAcquire({ signal })
        if (lease === null) return false
        let hasRun = false
        try {
          hasRun = await this.#storePlan(lease, signal)
        } finally {
          if (!hasRun) await lease.discard()
        }
        return hasRun ? lease : true
      },
      start: (lease) => (typeof lease === 'boolean' ? lease : this.#run(lease).then(() => true)),
    })
  }

  /** Plans again under the lease. Resolves to whether it recorded the start of a run. */
  async #storePlan(lease: Lease, signal: AbortSignal): Promise<boolean> {
    const { history, start, needsLock, nowMs } = await this.#readAndPlan()
    if (!needsLock || signal.aborted) return false
    if (start === undefined) {
      await this.#write(lease, history, nowMs)
      return false
    }
    this.#ownRun = startRun(this.#runtime, lease, start, nowMs)
    return await this.#write(lease, { ...history, runs: [this.#ownRun, ...history.runs] }, nowMs)
  }

  async #write(lease: Lease, history: History, nowMs: number): Promise<boolean> {
    const stored = await writeHistory(this.#runtime, lease, history, nowMs)
    this.#history = stored ?? this.#history
    return stored !== undefined
  }

  async #run(lease: Lease): Promise<void> {
    const { clock } = this.#runtime
    const history = this.#history as History
    const run = this.#ownRun as JobRun
    const { tick, attempt, fence } = run
    const job = this.#job
    const work = async (): Promise<void> => {
      const startedAt = clock.now()
      let result: RunResult
      try {
        await job({ tick: new Date(tick), attempt, signal: lease.signal, fence })
        result = resultOf(lease)
      } catch (error) {
        result = resultOf(lease, { error })
      }
      const durationMs = Math.round(clock.now() - startedAt)
      this.#ownRun = endRun(run, result, durationMs)
      const runs = [this.#ownRun, ...history.runs.slice(1)]
      try {
        await this.#write(lease, { ...history, runs }, run.startedAt + durationMs)
      } finally {
        // After the write, in case the handler exits the process.
        if (result.outcome !== 'succeeded') {
          void this.#report(result.error, { tick: new Date(tick), attempt })
        }
      }
    }
    this.#lease = lease
    // If the write fails or the lease is lost, the next step stores the outcome or reports why not.
    await runAndRelease(this.#runtime, lease, [lease], work).catch(() => undefined)
  }

  /** Never rejects. */
  async #report(error: unknown, run?: Omit<JobErrorContext, 'name'>): Promise<void> {
    const { name } = this.#mutex
    const { onError } = this.#settings
    if (onError === undefined) return this.#reportUnhandled(error)
    try {
      await onError(error, { name, ...run })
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
    warn({
      code: 'job-failed',
      severity: 'warning',
      seen: `Scheduled job ${quote(name)} failed: ${summarizeError(error).replace(/\.$/, '')}.`,
      endangers: 'Further errors of this job are not logged.',
      advice: 'Pass onError to schedule() to handle them.',
    })
  }
}
