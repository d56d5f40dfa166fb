import type { Clock } from '../../../core/contract/clock.ts'
import type { Engine, EngineWithClock, Held } from '../../../core/contract/engine.ts'
import { EngineError } from '../../../core/contract/errors.ts'
import { responsiveNow } from '../../../core/timing/timeout.ts'

/** One member engine of a quorum. */
export class Node {
  readonly index: number
  readonly name: string
  readonly engine: Engine
  readonly #clock: Clock
  /** When the first request after the last reply was sent. */
  #awaitingReplySince: number | undefined

  constructor(index: number, name: string, engine: Engine, clock: Clock) {
    this.index = index
    this.name = name
    this.engine = engine
    this.#clock = clock
  }

  /** Sends a request and tracks whether the node replies. Never throws synchronously. */
  async call<T>(send: (engine: Engine) => Promise<T>): Promise<T> {
    this.#awaitingReplySince ??= responsiveNow(this.#clock)
    try {
      const reply = await send(this.engine)
      this.#awaitingReplySince = undefined
      return reply
    } catch (error) {
      if (!(error instanceof EngineError)) this.#awaitingReplySince = undefined
      throw error
    }
  }

  /** The grant's deadline on the quorum's clock. A step of the wall clock moves only some clocks. */
  deadlineOf({ deadline }: Held): number {
    const { clock } = this.engine as Partial<EngineWithClock>
    if (clock === this.#clock || typeof clock?.now !== 'function') return deadline
    // In this order, a delay between the readings makes the deadline earlier.
    const now = this.#clock.now()
    return now + deadline - clock.now()
  }

  isUnresponsive(forMs: number): boolean {
    return (
      this.#awaitingReplySince !== undefined &&
      responsiveNow(this.#clock) - this.#awaitingReplySince >= forMs
    )
  }
}
