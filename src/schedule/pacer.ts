import type { Clock } from '../core/contract/clock.ts'

const STEPS_PER_TURN = 16

/** Spreads the steps of many schedules over turns of the event loop, as they often share a tick. */
export class Pacer {
  readonly #clock: Clock
  readonly #waiting: (() => void)[] = []

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Resolves in a later turn, in the order of the calls. */
  turn(): Promise<void> {
    return new Promise((resolve) => {
      if (this.#waiting.push(resolve) === 1) this.#scheduleTurn()
    })
  }

  #scheduleTurn(): void {
    const admit = (): void => {
      for (const resume of this.#waiting.splice(0, STEPS_PER_TURN)) resume()
      if (this.#waiting.length > 0) this.#scheduleTurn()
    }
    this.#clock.setTimer(admit, 0, true)
  }
}
