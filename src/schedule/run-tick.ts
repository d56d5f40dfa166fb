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

/** Takes the steps of a schedule that started just before the call's tick, until nothing is due. */
export class TickCaller<T> {
  readonly #runtime: Runtime
  readonly #call: TickCall<T>
  readonly #claimer: Claimer
  /** Set by the engine's first reply. */
  #tick = Number.NaN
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
      state: (nowMs) => {
        if (Number.isNaN(this.#tick)) this.#tick = tickOfCall(settings.ticks, nowMs) ?? nowMs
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
      const cursor = this.#claimer.record.latest?.cursor ?? Number.NaN
      if (this.#working === undefined || cursor < this.#tick) throw error
    } finally {
      dispose()
    }
    if (this.#failure !== undefined) throw this.#failure.error
    return await this.#working
  }

  /** Resolves to the last plan. */
  async #takeSteps(signal: AbortSignal): Promise<Step> {
    const { clock, random } = this.#runtime
    const claimer = this.#claimer
    let deadline: number | undefined
    for (let polls = 0; ; ) {
      // The job may have been resumed during the last wait or run.
      await abortable(signal, () => claimer.readControls())
      const step = await abortable(signal, () => claimer.readAndPlan())
      const { start, nowMs, wakeAt } = step
      if (nowMs < this.#tick || (!step.needsLock && this.#isImminent(step))) {
        await sleep(clock, Math.max(1, (nowMs < this.#tick ? this.#tick : wakeAt) - nowMs), signal)
        continue
      }
      if (!step.needsLock || this.#isForNextCall(step)) return step
      const result = await claimer.tryUnderLock(step, signal)
      await this.#working?.catch(() => undefined)
      if (typeof result === 'number') continue
      if (start === undefined) return step
      // A dead holder looks like a live one until its lease has expired.
      deadline = result.recovery ? undefined : (deadline ?? clock.now() + this.#call.timeoutMs)
      if (deadline !== undefined && clock.now() >= deadline) return step
      await sleep(clock, withJitter(backoffMs(polls++, MIN_POLL_MS, MAX_POLL_MS), random), signal)
    }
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
