import { sleep } from '../contract/clock.ts'
import type { Recovery } from '../contract/engine.ts'
import type { Runtime } from '../runtime/runtime.ts'
import { anySignal } from '../util/abort.ts'

const RETRIES_PER_HOLD = 4
const MIN_RETRY_MS = 20
const MAX_RETRY_MS = 1000

/** The shortest minimum hold of a delayed run, whatever the caller asked for. */
const MIN_HOLD_MS = 500

/** A minimum hold is not shortened below this, so that a slow machine still sees it. */
const SAFE_HOLD_MS = 5000

export interface TickSchedule {
  readonly periodMs: number
  readonly minHoldMs: number
}

/**
 * The retry timing of a scheduled tick that met a recovery pause.
 *
 * The tick must not join the queue, because every machine would then be granted the lock in turn.
 * It retries without waiting, often enough to see the winner's minimum hold even if the pause is
 * ended early.
 */
export class DelayedTick {
  readonly #runtime: Runtime
  readonly #schedule: TickSchedule
  readonly #tickAt: number

  constructor(runtime: Runtime, schedule: TickSchedule) {
    this.#runtime = runtime
    this.#schedule = schedule
    this.#tickAt = runtime.clock.now()
  }

  /** The minimum hold of a retry. It shrinks as the next tick nears, to leave that one free. */
  get minHoldMs(): number {
    const { periodMs, minHoldMs } = this.#schedule
    const lateMs = (this.#runtime.clock.now() - this.#tickAt) % periodMs
    const shortenedMs = Math.ceil(minHoldMs - lateMs * Math.min(1, minHoldMs / periodMs))
    return Math.max(shortenedMs, Math.min(minHoldMs, SAFE_HOLD_MS), MIN_HOLD_MS)
  }

  /** Resolves when the next retry is due. Rejects if `signal` aborts or the Holdfast closes. */
  async waitForRetry({ remainingMs }: Recovery, signal: AbortSignal | undefined): Promise<void> {
    const { clock, closing } = this.#runtime
    const delayMs = Math.min(remainingMs, this.#schedule.minHoldMs / RETRIES_PER_HOLD, MAX_RETRY_MS)
    const [cancel, dispose] = anySignal(signal ? [signal, closing] : [closing])
    await sleep(clock, Math.max(delayMs, MIN_RETRY_MS), cancel).finally(dispose)
  }
}
