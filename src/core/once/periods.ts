import { sleep } from '../contract/clock.ts'
import { quote } from '../contract/errors.ts'
import type { Runtime } from '../runtime/runtime.ts'

/** Leaves the rest of a minute for the last requests to time out. */
const PERIOD_MS = 35_000

/** Short, because a paused save is not in the lock's queue. */
const PAUSE_MS = 250

/** After a failure, the PostgreSQL engine keeps the process alive for 3 s. */
const FAILURE_PAUSE_MS = 3500

/**
 * Every request keeps the process alive. So the background saves of a Holdfast all pause at the end
 * of each period, which lets a finished process exit. Any other process then resumes them.
 */
export class SavePeriods {
  /** When an attempt last failed, other than by waiting for the lock. */
  failedAt: number = Number.NEGATIVE_INFINITY
  readonly #attempts = new Set<Promise<void>>()
  #endsAt = 0
  #restartedAt = 0
  #pausing: Promise<void> | undefined

  /** Gives a new result a whole period. */
  restart({ clock }: Runtime): void {
    this.#restartedAt = clock.now()
    this.#endsAt = this.#restartedAt + PERIOD_MS
  }

  /** Runs an attempt that stops at `endsAt`, or pauses instead if the period has ended. */
  run(runtime: Runtime, key: string, attempt: (endsAt: number) => Promise<void>): Promise<void> {
    if (runtime.clock.now() >= this.#endsAt) return (this.#pausing ??= this.#pause(runtime, key))
    const running = attempt(this.#endsAt).then(() => runtime.background.settle(key))
    this.#attempts.add(running)
    return running.finally(() => this.#attempts.delete(running))
  }

  async #pause(runtime: Runtime, key: string): Promise<void> {
    runtime.warn({
      code: 'result-at-risk',
      incident: this.#restartedAt,
      seen: `Unstored results, such as that of once(${quote(key)}), no longer keep this process alive.`,
      endangers: 'If it exits before they are stored, their work can run again.',
      advice: 'Check the engine, and what the work did before you repeat the request.',
    })
    await Promise.all(this.#attempts)
    const pauseMs = this.failedAt > this.#endsAt - FAILURE_PAUSE_MS ? FAILURE_PAUSE_MS : PAUSE_MS
    await sleep(runtime.clock, pauseMs, runtime.closing, false).catch(() => undefined)
    if (runtime.clock.now() >= this.#endsAt) this.#endsAt = runtime.clock.now() + PERIOD_MS
    this.#pausing = undefined
  }
}
