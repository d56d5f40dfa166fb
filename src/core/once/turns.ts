/** A call in a `Turns` queue. */
export interface Contender {
  /** Explains why this call, and therefore those behind it, has no result yet. */
  timeoutError(timeoutMs: number): Error
}

/** The stored result, a failure that affects every call, or `null` if it is this call's turn. */
export type TurnOutcome = string | Error | null

/**
 * The calls of one Holdfast that wait for one key. Only the first queues at the engine. If it fails
 * or gives up, only the next is woken, so that thousands of calls take linear time.
 */
export class Turns {
  readonly #calls = new Map<Contender, (outcome: TurnOutcome) => void>()
  readonly #onEmpty: () => void

  constructor(onEmpty: () => void) {
    this.#onEmpty = onEmpty
  }

  get first(): Contender | undefined {
    const [first] = this.#calls.keys()
    return first
  }

  get hasFollowers(): boolean {
    return this.#calls.size > 1
  }

  join(call: Contender, wake: (outcome: TurnOutcome) => void): void {
    this.#calls.set(call, wake)
    if (this.#calls.size === 1) wake(null)
  }

  leave(call: Contender): void {
    if (!this.#calls.delete(call)) return
    const [wakeFirst] = this.#calls.values()
    if (wakeFirst === undefined) this.#onEmpty()
    else wakeFirst(null)
  }

  /** Passes the first call's outcome to all calls behind it. */
  settle(outcome: string | Error): void {
    for (const wake of this.#calls.values()) wake(outcome)
    this.#calls.clear()
    this.#onEmpty()
  }
}
