import type { Clock, Timer } from '../../core/contract/clock.ts'
import type { Cadence, Rest } from '../loop/cadence.ts'
import { MAX_SLEEP_MS } from '../timing/intervals.ts'

/** A job of `schedule` waits only for a timer, and reads its record at least once a minute. */
export class TimerCadence implements Cadence {
  readonly priority = 'normal'
  readonly rereadsSoon = true
  readonly readsAfterSuccess = true
  readonly #clock: Clock
  #timer: Timer | undefined

  constructor(clock: Clock) {
    this.#clock = clock
  }

  holdMs(): number {
    return 0
  }

  endStep(): void {}

  startRest(rest: Rest, wake: () => void): void {
    const delayMs = rest.reason === 'no work' ? MAX_SLEEP_MS : Math.min(rest.delayMs, MAX_SLEEP_MS)
    this.#timer = this.#clock.setTimer(wake, delayMs, true)
  }

  endRest(): void {
    this.#timer?.cancel()
  }
}
