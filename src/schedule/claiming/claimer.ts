import { acquireAndStart } from '../../core/acquire/start.ts'
import { inspect } from '../../core/admin/inspection.ts'
import {
  type Controls,
  type History,
  type JobRun,
  RETENTION_MS,
  startRun,
} from '../../core/jobs/history.ts'
import { describeRun } from '../../core/jobs/interruptions.ts'
import { watchOverrun } from '../../core/jobs/overrun.ts'
import { Lease } from '../../core/lease/lease.ts'
import type { Mutex } from '../../core/locks/mutex.ts'
import { MAX_KEEP_MS } from '../../core/records/records.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import type { JobRunContext, ScheduleSettings } from '../options/options.ts'
import { hasOpenWork } from '../planning/lost-history.ts'
import { type LocalState, type Plan, plan } from '../planning/plan.ts'
import { standbyDelayMs } from '../planning/standby.ts'
import type { Row } from '../rows/row.ts'
import { planRow, withoutRow } from '../rows/row-plan.ts'
import { MAX_POLL_MS } from '../timing/intervals.ts'
import { conflictWarning, missedWarning, timingWarnings } from '../warnings.ts'
import type { ControlsWatcher } from './controls-watcher.ts'
import { JobRecord } from './record.ts'
import { Run } from './run.ts'

export interface Step extends Plan {
  readonly nowMs: number
  /** When `nowMs` was requested, on the local clock. */
  readonly sentAt: number
  /** When `nowMs` arrived, on the local clock. */
  readonly readAt: number
  /** `wakeAt` on the local clock. */
  readonly localWakeAt: number
  readonly needsLock: boolean
}

/** The result of trying to take a step under the job's mutex. */
export type StepResult =
  /** `wakeAt` is the local time of the next step. `dueAt` is the engine's, unless a run has ended. */
  | { readonly status: 'done'; readonly wakeAt: number; readonly dueAt?: number }
  | { readonly status: 'unavailable' | 'recovering' }

const CLAIMED = { status: 'claimed' } as const
const UNAVAILABLE: StepResult = { status: 'unavailable' }

/** How `schedule`, `scheduleEach` and `runTick` differ. */
export interface ClaimerRole {
  readonly job: (context: JobRunContext) => unknown
  readonly controls: ControlsWatcher
  readonly row?: Row | undefined
  /** Whether no process is up between calls, so that none takes over a tick that is handed back. */
  readonly isExternal: boolean
  /** Called once, when the engine first replies, and before the first plan. */
  onFirstRead?(nowMs: number): void
  /** Its part of the input of a plan, given the engine's time. */
  state(
    nowMs: number,
  ): Pick<LocalState, 'scheduledAt' | 'calledTick' | 'rerunsFailed' | 'awaitedTick'>
  /** Receives a failure of the job, after the attempt to record it. */
  onFailure(error: unknown, run: Run): void
}

/** Reports need the deadline, because it says how late the trigger may be. */
function externalFields(startDeadlineMs: number): Pick<JobRun, 'external' | 'startDeadlineMs'> {
  return { external: true, ...(startDeadlineMs < MAX_KEEP_MS && { startDeadlineMs }) }
}

/** The earliest local time of a step's `nowMs`. An earlier step narrows it if the request was slow. */
function earliestReadAt({ nowMs, sentAt, readAt }: Step, earlier: Step): number {
  return Math.min(readAt, Math.max(sentAt, earlier.sentAt + nowMs - earlier.nowMs))
}

/** Takes the steps of one job: plans, stores the plan under the mutex, and runs what it claimed. */
export class Claimer {
  readonly record: JobRecord
  /** The latest run that this process claimed. */
  run: Run | undefined
  /** When the engine first replied. */
  firstReadAt: number | undefined
  readonly #runtime: Runtime
  readonly #mutex: Mutex
  readonly #settings: ScheduleSettings
  readonly #role: ClaimerRole
  /** The engine's clock minus the local one, at the latest read. */
  #offsetMs = 0

  constructor(mutex: Mutex, settings: ScheduleSettings, role: ClaimerRole) {
    this.#runtime = mutex.runtime
    this.#mutex = mutex
    this.#settings = settings
    this.#role = role
    this.record = new JobRecord(mutex.runtime, mutex.name, settings.ticks.timing, role.row)
  }

  async readControls(): Promise<void> {
    this.record.receive((await this.#role.controls.read()).get(this.#mutex.name))
  }

  async readAndPlan(dueBy: number = Number.POSITIVE_INFINITY): Promise<Step> {
    // Controls that arrive during the read could be newer than `nowMs`. They wake the next step.
    const { controls } = this.record
    const sentAt = this.#runtime.clock.now()
    const { stored, nowMs } = await this.record.read()
    const now = this.#runtime.clock.now()
    this.#warnOfTiming(nowMs)
    if (this.firstReadAt === undefined) this.#role.onFirstRead?.(nowMs)
    this.firstReadAt ??= now
    this.#offsetMs = nowMs - now
    const { run } = this
    const next = this.#plan(this.record.latest, controls, nowMs, dueBy)
    const hasChanged = next.history !== stored
    // The record of a job that rarely runs is rewritten, so that it does not expire.
    const isAging = nowMs - next.history.revision > RETENTION_MS / 2
    // A row that is off gets no record, and does not restore one that has been retired.
    const isUnwanted = stored === undefined && this.#role.row?.phase === 'off'
    const needsLock = !isUnwanted && (hasChanged || isAging || next.start !== undefined)
    // The record needs no correction, so it has whatever it will ever get of that run.
    if (run !== undefined && !needsLock) run.isStored = true
    return {
      ...next,
      nowMs,
      sentAt,
      readAt: now,
      localWakeAt: now + next.wakeAt - nowMs,
      needsLock,
    }
  }

  /** Whether another process may already have done what the step would do to this one's copy. */
  mayBeOutdated({ history, start, wakeAt, nowMs }: Step): boolean {
    if (this.run?.isStored === false) return false
    if (start !== undefined || wakeAt <= nowMs) return true
    const { latest } = this.record
    // An edit alone must not delay the copy that has a finished run, or an older copy would win.
    return latest !== undefined && history !== latest && hasOpenWork(latest, nowMs)
  }

  /**
   * Resolves to the time until the next step if another process's run still holds the mutex. Only
   * that process can write the record, so it is not read again.
   */
  async standBy(): Promise<number | undefined> {
    const { latest } = this.record
    const run = latest?.runs[0]
    if (run?.outcome !== 'running' || run.identity === this.run?.entry.identity) return undefined
    // After a failure, the step continues as if the run had ended.
    const lock = await inspect(this.#runtime, this.#mutex.name).catch(() => null)
    const holder = lock?.holders.find(({ identity }) => identity === run.identity)
    if (holder === undefined) return undefined
    const { clock, engine } = this.#runtime
    const nowMs = Math.floor(clock.now() + this.#offsetMs)
    const leaseMs = engine.detectsDeadHolders ? Math.min(holder.ttlMs, MAX_POLL_MS) : holder.ttlMs
    return standbyDelayMs(latest as History, leaseMs, nowMs, (ended) =>
      this.#plan(ended, this.record.controls, nowMs, nowMs),
    )
  }

  /** Stores the plan and runs what it claims, unless the mutex is unavailable. */
  tryUnderLock(planned: Step, signal: AbortSignal): Promise<StepResult> {
    // Storing the claim takes round trips, so `acquireAndStart` checks the lease again afterwards.
    return acquireAndStart<Lease | StepResult, StepResult>(this.#runtime, {
      timeoutMs: 0,
      signal: undefined,
      outlastsDrain: this.#role.isExternal,
      acquire: () => this.#claim(planned, signal),
      start: async (claim) => {
        if (!(claim instanceof Lease)) return claim
        const run = this.run as Run
        await (signal.aborted || run.isLate ? claim.discard() : this.#execute(run))
        return { status: 'done', wakeAt: this.#runtime.clock.now() }
      },
    })
  }

  /** Resolves to the lease if a run was claimed. Otherwise the step has ended, without a lease. */
  async #claim(planned: Step, signal: AbortSignal): Promise<Lease | StepResult> {
    const lease = await this.#mutex.attempt({ signal }, 0)
    if (!(lease instanceof Lease)) return { status: lease.recovery ? 'recovering' : 'unavailable' }
    lease.keepAlive.markUnused()
    // A shutdown that waits for running work also has to wait for the claim.
    lease.keepAlive.hasCallback = true
    let result: StepResult | typeof CLAIMED | undefined
    try {
      result = await this.#storePlan(lease, planned, signal)
      return result.status === 'claimed' ? lease : result
    } finally {
      if (result !== CLAIMED) await lease.discard()
    }
  }

  async #execute(run: Run): Promise<void> {
    const { nextTick } = this.record.latest as History
    const { tick, startedAt } = run.entry
    const subject = describeRun(this.#mutex.name, tick)
    const overrun =
      nextTick === null || this.#mutex.isMaxHoldSet
        ? undefined
        : watchOverrun(
            this.#runtime,
            run.lease,
            nextTick - startedAt,
            subject,
            this.#role.row?.family,
          )
    await run.execute(this.#role.job)
    overrun?.cancel()
  }

  #plan(
    history: History | undefined,
    controls: Controls | undefined,
    nowMs: number,
    dueBy: number,
  ): Plan {
    const { run } = this
    const { row } = this.#role
    const stored = history && (run?.applyTo(history, nowMs) ?? history)
    const local = {
      ...this.#role.state(nowMs),
      isExternal: this.#role.isExternal,
      isRegistered: this.record.isRegistered,
      isForgotten: this.record.isForgotten,
      watchedMs: Math.round(this.#runtime.clock.now() - (this.firstReadAt as number)),
      nowMs,
      dueBy: Math.min(dueBy, nowMs),
      ownIdentity: run?.entry.identity,
      controls,
    }
    if (row) return planRow(stored, this.#settings, local, row)
    return withoutRow(stored, plan(stored, this.#settings, local), this.#settings.ticks)
  }

  #warnOfTiming(nowMs: number): void {
    // A family checks each distinct timing itself, and a row's may be out of date in this process.
    if (this.#role.row) return
    const { name } = this.#mutex
    const { ticks } = this.#settings
    const findings = this.firstReadAt === undefined ? timingWarnings(name, ticks, nowMs) : []
    for (const finding of [...findings, conflictWarning(name, ticks.timing, this.record, nowMs)]) {
      if (finding !== undefined) this.#runtime.warn(finding)
    }
  }

  /** Waits for a write, and logs a tick that it has recorded as lost to downtime. */
  async #confirm(write: () => Promise<boolean>, nowMs: number): Promise<boolean> {
    const before = this.record.latest
    if (!(await write())) return false
    const after = this.record.latest as History
    const { scheduledAt } = this.#role.state(nowMs)
    const finding = missedWarning(this.#mutex.name, before, after, this.#settings, scheduledAt)
    if (finding !== undefined) this.#runtime.warn(finding)
    return true
  }

  /** Plans again under the lease, and stores that plan. A lost lease counts as unavailable. */
  async #storePlan(
    lease: Lease,
    planned: Step,
    signal: AbortSignal,
  ): Promise<StepResult | typeof CLAIMED> {
    // A pause applies from the moment it is stored, not from the next poll.
    const dueBy = planned.nowMs + Math.floor(this.#runtime.clock.now() - planned.readAt)
    await this.readControls()
    const step = await this.readAndPlan(dueBy)
    const { history, start, needsLock, nowMs, sentAt, localWakeAt, wakeAt } = step
    const { row } = this.#role
    row?.onLocked()
    if ((start || this.mayBeOutdated(step)) && row?.lossHoldMs) return UNAVAILABLE
    const done = { status: 'done', wakeAt: localWakeAt, dueAt: wakeAt } as const
    if (!needsLock || signal.aborted) return done
    if (start === undefined) {
      const write = (): Promise<boolean> => this.record.write(lease, history, nowMs)
      return (await this.#confirm(write, nowMs)) ? done : UNAVAILABLE
    }
    const { retries, retryDelayMs, startDeadlineMs } = this.#settings
    const external = this.#role.isExternal ? externalFields(startDeadlineMs) : undefined
    const attempt = { retries, retryDelayMs, ...start, ...external }
    const entry = startRun(this.#runtime, lease, attempt, nowMs)
    const run: Run = new Run(this.#runtime, this.record, {
      lease,
      history: { ...history, runs: [entry, ...history.runs] },
      localStartedAt: earliestReadAt(step, planned),
      startBy: start.requestedAt ? undefined : sentAt + start.tick + startDeadlineMs - nowMs,
      onFailure: (error) => this.#role.onFailure(error, run),
    })
    this.run = run
    return (await this.#confirm(() => run.claim(), nowMs)) ? CLAIMED : UNAVAILABLE
  }
}
