import { uptime } from 'node:os'
import { machineMicros } from './monotonic.ts'

/** On macOS, `os.uptime` is derived from the wall clock, and the monotonic clock includes sleep. */
export function uptimeMicros(): number {
  return process.platform === 'darwin' ? machineMicros() : uptime() * 1_000_000
}

export interface SuspendSources {
  /** Monotonic microseconds; may stop during a suspend. */
  readonly monotonicUs: () => number
  /** Microseconds since boot, including suspends. May be coarse, and may throw. */
  readonly uptimeUs: () => number
  /** Wall-clock milliseconds. A jump only triggers a new measurement. */
  readonly wallMs: () => number
}

/** Smaller differences between the clocks are measurement noise. */
const MIN_SUSPEND_US = 50_000

/** Reading the uptime costs a file read, so it is cached this long unless the wall clock jumps. */
const CHECK_INTERVAL_US = 1_000_000

/**
 * Measures suspended time as uptime minus monotonic time. Neither can be set, so a wall-clock
 * change is never mistaken for a suspend.
 */
export class SuspendDetector {
  readonly #sources: SuspendSources
  #checkedUs = Number.NEGATIVE_INFINITY
  #checkedWallMs = 0
  #measuredUs: number | undefined
  /** The uptime has whole seconds in Bun and Deno, and without /proc, until a reading shows more. */
  #roundingUs = 1_000_000

  constructor(sources: SuspendSources) {
    this.#sources = sources
  }

  /** The offset to add to the monotonic clock: `knownUs`, or more after a new suspend. */
  suspendedUs(knownUs: number): number {
    const measured = this.measure()
    const noiseUs = MIN_SUSPEND_US + this.#roundingUs
    return measured !== undefined && measured > knownUs + noiseUs ? measured : knownUs
  }

  /** The latest measurement, or `undefined` if the uptime is unavailable. */
  protected measure(): number | undefined {
    const { monotonicUs, wallMs, uptimeUs } = this.#sources
    const nowUs = monotonicUs()
    const elapsedUs = nowUs - this.#checkedUs
    const wallElapsedUs = (wallMs() - this.#checkedWallMs) * 1000
    if (elapsedUs < CHECK_INTERVAL_US && Math.abs(wallElapsedUs - elapsedUs) < MIN_SUSPEND_US)
      return this.#measuredUs
    this.#checkedUs = nowUs
    this.#checkedWallMs = wallMs()
    try {
      // Read the uptime first, so that a delay between the reads can only cause an underestimate.
      const sinceBootUs = uptimeUs()
      this.#measuredUs = Math.floor(sinceBootUs - monotonicUs())
      if (sinceBootUs % 1_000_000 !== 0) this.#roundingUs = 0
    } catch {
      this.#measuredUs = undefined
    }
    return this.#measuredUs
  }
}
