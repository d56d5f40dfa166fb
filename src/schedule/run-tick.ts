import { sleep } from '../core/contract/clock.ts'
import { isPaused } from '../core/jobs/controls.ts'
import { hasFailed, isSameTick, type JobRun, type SkipReason } from '../core/jobs/history.ts'
import { lastAttempt, pendingRetries, runsToRetry } from '../core/jobs/owed.ts'
import type { Runtime } from '../core/lease/runtime.ts'
import type { Mutex } from '../core/locks/mutex.ts'
import { backoffMs, withJitter } from '../core/timing/backoff.ts'
import { abortable, anySignal } from '../core/util/abort.ts'
import { Claimer, type Step } from './claimer.ts'
import { ControlsWatcher } from './controls-watcher.ts'
import { MAX_POLL_MS, MIN_POLL_MS } from './intervals.ts'
import type { JobRunContext, ScheduleSettings } from './options.ts'
import { previousTick, type Ticks } from './ticks.ts'

/**
 * Why `runTick` did not run the job.
 * - `already-ran`: another call has claimed the tick. That run may be in progress, or have failed.
 *   A later success also counts.
 * - `overlap`: another run was in progress. If the tick waits behind it, that process runs it next.
 * - `paused`, `late`: the tick was skipped because of `pauseJob` or `startDeadlineMs`.
 * - `retry-pending`: the tick waits for a retry that `schedule` has left.
 * - `locked`: something other than a run of this job held its mutex until `timeoutMs`.
 * - `not-due`: the timing has had no tick since it came into force.
 */
export type TickSkipReason =
  | 'already-ran'
  | 'overlap'
  | 'paused'
  | 'late'
  | 'retry-pending'
  | 'locked'
  | 'not-due'

/** The result of one `runTick` call. */
export type TickOutcome<T> =
  | { readonly ran: true; readonly value: T; readonly tick: Date }
  | {
      readonly ran: false
      readonly value?: undefined
      readonly reason: TickSkipReason
      /** The last attempt at the tick, or else the job's latest run. */
      readonly lastRun?: JobRun
    }

export interface TickCall<T> {
  readonly job: (context: JobRunContext) => T | PromiseLike<T>
  readonly retryFailed: boolean
  readonly timeoutMs: number
  readonly signal: AbortSignal | undefined
}

/** A caller that is at most this early waits for the tick. */
const MAX_EARLY_MS = 10_000

const REASONS: Record<SkipReason, TickSkipReason> = {
  // A later run has superseded the tick.
  missed: 'already-ran',
  'once-per': 'already-ran',
  changed: 'not-due',
  overlap: 'overlap',
  paused: 'paused',
  late: 'late',
}

/** The tick that a call at `nowMs` is meant for. */
function tickOfCall(ticks: Ticks, nowMs: number): number | undefined {
  const [previous, next] = [previousTick(ticks, nowMs), ticks.after(nowMs)]
  const earlyMs = Math.min(MAX_EARLY_MS, (next - (previous ?? 0)) / 4)
  return next - nowMs <= earlyMs ? next : previous
}

/** The engine's clock decides which tick a call is for, so that is unknown until it replies. */
type CallState =
  | { readonly phase: 'connecting' }
  | { readonly phase: 'assigned'; readonly tick: number }

/** What a call does after a step. */
type Next =
  | { readonly action: 'continue' }
  | { readonly action: 'wait'; readonly delayMs: number }
  | { readonly action: 'finish'; readonly step: Step }

/** Takes the steps of a schedule that started just before the call's tick, until nothing is due. */
export class TickCaller<T> {
  readonly #runtime: Runtime
  readonly #call: TickCall<T>
  readonly #claimer: Claimer
  #state: CallState = { phase: 'connecting' }
  /** When the wait for the mutex ends, on the local clock. */
  #lockDeadline: number | undefined
  #polls = 0
  /** The latest call of the job. */
  #working: Promise<TickOutcome<T>> | undefined
  #failure: { readonly error: unknown } | undefined

  constructor(mutex: Mutex, settings: ScheduleSettings, call: TickCall<T>) {
    this.#runtime = mutex.runtime
    this.#call = call
    const work = async (context: JobRunContext): Promise<TickOutcome<T>> => ({
      ran: true,
      value: await call.job(context),
      tick: context.tick,
    })
    this.#claimer = new Claimer(mutex, settings, {
      job: (context) => {
        this.#working = work(context)
        return this.#working
      },
      controls: new ControlsWatcher(mutex.runtime),
      isExternal: true,
      onFirstRead: (nowMs) => {
        this.#state = { phase: 'assigned', tick: tickOfCall(settings.ticks, nowMs) ?? nowMs }
      },
      state: () => {
        const rerunsFailed = call.retryFailed && this.#working === undefined
        return { scheduledAt: this.#tick - 1, rerunsFailed }
      },
      onFailure: (error) => {
        this.#failure ??= { error }
      },
    })
  }

  async run(): Promise<TickOutcome<T>> {
    const { closing } = this.#runtime
    const [signal, dispose] = anySignal([closing, this.#call.signal ?? closing])
    try {
      const step = await this.#takeSteps(signal)
      if (this.#working === undefined) return this.#explain(step)
    } catch (error) {
      // What follows the tick is bookkeeping, whose failure must not hide the job's outcome.
      if (this.#working === undefined || !this.#isTickClosed) throw error
    } finally {
      dispose()
    }
    if (this.#failure !== undefined) throw this.#failure.error
    return await this.#working
  }

  /** Only steps use it, and they follow the first reply. */
  get #tick(): number {
    return (this.#state as CallState & { phase: 'assigned' }).tick
  }

  /** Whether the call's tick has been started or skipped. */
  get #isTickClosed(): boolean {
    const { latest } = this.#claimer.record
    return latest !== undefined && latest.cursor >= this.#tick
  }

  /** Resolves to the last plan. */
  async #takeSteps(signal: AbortSignal): Promise<Step> {
    for (;;) {
      const next = await this.#takeStep(signal)
      if (next.action === 'finish') return next.step
      if (next.action === 'wait') await sleep(this.#runtime.clock, next.delayMs, signal)
    }
  }

  async #takeStep(signal: AbortSignal): Promise<Next> {
    const claimer = this.#claimer
    // 1. The controls are read each time, because the job may have been resumed during a wait or run.
    await abortable(signal, () => claimer.readControls())
    const step = await abortable(signal, () => claimer.readAndPlan())
    const waitUntil = (time: number): Next => ({
      action: 'wait',
      delayMs: Math.max(1, time - step.nowMs),
    })
    // 2. An early call starts nothing, because other work would make its tick overlap.
    if (step.nowMs < this.#tick) return waitUntil(this.#tick)
    // 3. The mutex is acquired only for work that is this call's.
    if (!step.needsLock)
      return this.#isImminent(step) ? waitUntil(step.wakeAt) : { action: 'finish', step }
    if (this.#isForNextCall(step)) return { action: 'finish', step }
    const { status } = await claimer.tryUnderLock(step, signal)
    // 4. A job can outlive its lease, and the next step must not start another beside it.
    await this.#working?.catch(() => undefined)
    return status === 'done' ? { action: 'continue' } : this.#waitForMutex(step, status)
  }

  #waitForMutex(step: Step, status: 'unavailable' | 'recovering'): Next {
    // With nothing to start, the bookkeeping is left to the holder or the next call.
    if (step.start === undefined) return { action: 'finish', step }
    const now = this.#runtime.clock.now()
    if (status === 'recovering') {
      this.#lockDeadline = undefined
    } else {
      // A dead holder looks like a live one until its lease has expired.
      this.#lockDeadline ??= now + this.#call.timeoutMs
      if (now >= this.#lockDeadline) return { action: 'finish', step }
    }
    return this.#backOff()
  }

  #backOff(): Next {
    const delayMs = backoffMs(this.#polls++, MIN_POLL_MS, MAX_POLL_MS)
    return { action: 'wait', delayMs: withJitter(delayMs, this.#runtime.random) }
  }

  /** Whether the call's tick, or the retry that it waits for, is about to start. */
  #isImminent({ history, nowMs, wakeAt }: Step): boolean {
    const [retry] = isPaused(history.controls) ? [] : pendingRetries(history)
    return history.cursor < this.#tick && (retry?.dueAt ?? wakeAt) <= nowMs + MAX_POLL_MS
  }

  /** A later tick has a call of its own, which has given up if this one kept it waiting. */
  #isForNextCall({ start, history }: Step): boolean {
    if (this.#working === undefined || start === undefined || start.manual) return false
    return start.tick > this.#tick && start.tick !== history.handedBack
  }

  #explain({ history, start }: Step): TickOutcome<T> {
    const tick = this.#tick
    // The plan assumes that an unfinished run has ended.
    const runs = this.#claimer.record.latest?.runs ?? []
    const attempt = lastAttempt(runs, tick)
    const lastRun = attempt ?? runs[0]
    const because = (reason: TickSkipReason): TickOutcome<T> => ({
      ran: false,
      reason,
      ...(lastRun && { lastRun }),
    })
    const isWanted = attempt === undefined || (this.#call.retryFailed && hasFailed(attempt))
    if (isWanted && isPaused(history.controls)) return because('paused')
    const isOncePer = lastRun?.oncePerMs && isSameTick(lastRun.tick, tick, lastRun.oncePerMs)
    if (attempt !== undefined || isOncePer) return because('already-ran')
    const skip = history.skipped.find(({ from, to }) => from <= tick && tick <= to)?.reason
    if (skip !== undefined) return because(REASONS[skip])
    if (lastRun?.outcome === 'running') return because('overlap')
    if (start !== undefined) return because('locked')
    return because(runsToRetry(runs).length > 0 ? 'retry-pending' : 'not-due')
  }
}
