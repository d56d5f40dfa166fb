import type { Runner } from '../loop/runner.ts'
import { MAX_SLEEP_MS, MIN_CLOCK_STEP_MS } from '../timing/intervals.ts'
import type { InBatches } from './batches.ts'
import { RESTORE_MS, type WatchHost } from './record-watch.ts'

/** So many idle rows are read in turn during `MAX_SLEEP_MS`. */
const REREADS = 20

/** Limits the sweeps during a long `retryFamily` to 500 reads a second, on average. */
const RETRY_SWEEP_MS_PER_ROW = 2

/**
 * Makes idle rows read their records, to notice data loss. Reading every row each minute would cost
 * too much, so a few are read in rotation, and all of them in a sweep once one has found a loss.
 */
export class Rereader {
  readonly #host: WatchHost
  readonly #runners: ReadonlyMap<string, Runner>
  readonly #inBatches: InBatches
  #rotation: Iterator<Runner, undefined>
  /** The rotation has made the reads that were due up to this time. */
  #localRotatedUntil: number
  /** The rows of one sweep all report the same loss, so no other begins before this time. */
  #localSweepAllowedAt: number
  /** Set after a loss: by then, other processes have also restored the rows that have due work. */
  #localSecondSweepAt: number | undefined
  #localRetrySweepAllowedAt: number
  /** The highest offset of the engine's clock since the rows last planned because of a step. */
  #offsetMs = Number.NEGATIVE_INFINITY

  constructor(host: WatchHost, runners: ReadonlyMap<string, Runner>, inBatches: InBatches) {
    this.#host = host
    this.#runners = runners
    this.#inBatches = inBatches
    this.#rotation = runners.values()
    this.#localRotatedUntil = host.runtime.clock.now()
    this.#localSweepAllowedAt = host.runtime.clock.now()
    this.#localRetrySweepAllowedAt = host.runtime.clock.now()
  }

  onLoss(): void {
    const { runtime, settings, lister } = this.#host
    const localNow = runtime.clock.now()
    if (localNow < this.#localSweepAllowedAt) return
    this.#sweep(localNow)
    this.#localSecondSweepAt = localNow + settings.refreshMs + lister.durationMs + 2 * RESTORE_MS
  }

  /** Lets the rows find the requests of `retryFamily`. Returns `false` if it is too early for that. */
  onRetried(): boolean {
    const localNow = this.#host.runtime.clock.now()
    if (localNow < this.#localRetrySweepAllowedAt) return false
    this.#localRetrySweepAllowedAt = localNow + this.#runners.size * RETRY_SWEEP_MS_PER_ROW
    this.#wakeAll()
    return true
  }

  /** Makes the reads that have become due. It follows each list, and so needs no timer. */
  readDue(): void {
    const { clock } = this.#host.runtime
    const localNow = clock.now()
    if (this.#localSecondSweepAt !== undefined && localNow >= this.#localSecondSweepAt) {
      this.#localSecondSweepAt = undefined
      this.#sweep(localNow)
    }
    this.#followClock()
    // `memory:` loses no data, and under fake timers each read costs the test real time.
    if (!clock.isInProcess) this.#rotate(localNow)
  }

  /** Rows wait for a list from after their tick, which a clock that was set back has postponed. */
  #followClock(): void {
    const { offsetMs } = this.#host.lister
    const isSetBack = offsetMs < this.#offsetMs - MIN_CLOCK_STEP_MS
    if (isSetBack || offsetMs > this.#offsetMs) this.#offsetMs = offsetMs
    if (isSetBack) this.#wakeAll()
  }

  #sweep(localNow: number): void {
    this.#localSweepAllowedAt = localNow + this.#host.settings.refreshMs
    this.#wakeAll()
  }

  #wakeAll(): void {
    this.#inBatches(this.#runners.values(), (runner) => runner.wake()).catch(() => undefined)
  }

  #rotate(localNow: number): void {
    if (this.#runners.size === 0) return
    const stepMs = MAX_SLEEP_MS / Math.min(REREADS, this.#runners.size)
    this.#localRotatedUntil = Math.max(this.#localRotatedUntil, localNow - MAX_SLEEP_MS)
    while (this.#localRotatedUntil + stepMs <= localNow) {
      const { value: runner } = this.#rotation.next()
      if (runner === undefined) {
        this.#rotation = this.#runners.values()
      } else {
        this.#localRotatedUntil += stepMs
        runner.wake()
      }
    }
  }
}
