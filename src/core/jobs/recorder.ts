import { isThenable } from '../acquire/run.ts'
import { EngineError } from '../contract/errors.ts'
import type { Lease } from '../lease/lease.ts'
import type { Runtime } from '../lease/runtime.ts'
import { waitAtMost } from '../timing/timeout.ts'
import {
  endRun,
  type History,
  type JobRun,
  markInterrupted,
  type RunResult,
  readHistory,
  resultOf,
  startRun,
  writeHistory,
} from './history.ts'

/** A read that takes less than this is taken as the start time of the run. */
const PROMPT_READ_MS = 100

/**
 * Records one run of `oncePer` or `--once-per`. The minimum hold alone decides which machine runs,
 * so recording neither delays the start of the job nor makes it fail.
 */
export class RunRecorder {
  readonly #runtime: Runtime
  readonly #lease: Lease
  readonly #startedAt: number
  readonly #periodMs: number
  readonly #retryOf: JobRun | undefined
  /** Resolves when the start has been recorded, or could not be. */
  readonly started: Promise<History | undefined>

  /** Returns `undefined` if the engine or the kind of lock has no records. */
  static start(
    runtime: Runtime,
    lease: Lease,
    periodMs: number,
    retryOf?: JobRun,
  ): RunRecorder | undefined {
    if (runtime.engine.records === undefined || lease.kind !== 'mutex') return undefined
    return new RunRecorder(runtime, lease, periodMs, retryOf)
  }

  private constructor(runtime: Runtime, lease: Lease, periodMs: number, retryOf?: JobRun) {
    this.#runtime = runtime
    this.#lease = lease
    this.#startedAt = runtime.clock.now()
    this.#periodMs = periodMs
    this.#retryOf = retryOf
    this.started = this.#recordStart().catch(this.#onError)
  }

  /** Runs `job` and records its result. Calls `onSuccess` if it returns under a valid lease. */
  async record<T>(
    job: (lease: Lease) => T | PromiseLike<T>,
    onSuccess: (value: T) => void,
  ): Promise<T> {
    const lease = this.#lease
    try {
      const returned = job(lease)
      const value = isThenable(returned) ? await returned : returned
      if (lease.held) onSuccess(value)
      await this.finish(resultOf(lease))
      return value
    } catch (error) {
      await this.finish(resultOf(lease, { error }))
      throw error
    }
  }

  /** Call it before the release. Resolves to whether the result was stored, and never rejects. */
  async finish(result: RunResult): Promise<boolean> {
    const { clock, requestTimeoutMs } = this.#runtime
    if (!this.#lease.held) return false
    let isStored = false
    const writing = this.#recordEnd(result, clock.now() - this.#startedAt).then((history) => {
      isStored = history !== undefined
    }, this.#onError)
    await waitAtMost(clock, writing, Math.min(requestTimeoutMs, this.#lease.remainingMs / 2))
    return isStored
  }

  async #recordStart(): Promise<History | undefined> {
    const runtime = this.#runtime
    const { history, nowMs } = await readHistory(runtime, this.#lease.name)
    const startedAt = await this.#startTime(nowMs)
    const { tick, attempt } = this.#retryOf ?? { tick: startedAt, attempt: 0 }
    const run = startRun(runtime, this.#lease, { tick, attempt: attempt + 1 }, startedAt)
    const earlier = history?.runs.filter(({ identity }) => identity !== run.identity) ?? []
    const next = {
      revision: 0,
      skipped: [],
      ...history,
      schedule: { oncePerMs: this.#periodMs },
      cursor: tick,
      nextTick: tick + this.#periodMs,
      runs: [run, ...markInterrupted(earlier)],
    }
    return await writeHistory(runtime, this.#lease, next, nowMs)
  }

  /** If the job blocked the event loop, the first read may date from before or after the block. */
  async #startTime(firstReadAt: number): Promise<number> {
    const elapsedMs = (): number => this.#runtime.clock.now() - this.#startedAt
    if (elapsedMs() < PROMPT_READ_MS) return firstReadAt
    const { nowMs } = await readHistory(this.#runtime, this.#lease.name)
    return Math.round(nowMs - elapsedMs())
  }

  async #recordEnd(result: RunResult, durationMs: number): Promise<History | undefined> {
    const history = (await this.started) ?? (await this.#recordStart())
    if (history === undefined) return undefined
    const run = endRun(history.runs[0] as JobRun, result, durationMs)
    const next = { ...history, runs: [run, ...history.runs.slice(1)] }
    return await writeHistory(this.#runtime, this.#lease, next, run.startedAt)
  }

  /** Permissions or a schema from before records existed would otherwise log at every run. */
  readonly #onError = (error: unknown): undefined => {
    if (error instanceof EngineError && error.transient) {
      this.#runtime.events.emit('error', { name: this.#lease.name, error })
    }
  }
}
