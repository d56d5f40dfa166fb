import { type Clock, sleep } from '../../core/contract/clock.ts'

/** The longest that a slow reply to one request may delay later callbacks. */
const MAX_DELAY_MS = 1000

/** A request's position in the callback order. */
export interface CallbackSlot {
  /** Resolves when every earlier request has been granted, queued or rejected. */
  ready(): Promise<void>
  /** Unblocks later requests. Idempotent. */
  done(): void
}

/**
 * Starts a manager's callbacks in request order, across lock names. The specification requires this
 * for free locks, but their replies can arrive in any order.
 */
export class CallbackOrder {
  readonly #clock: Clock
  #last: Promise<unknown> | undefined

  constructor(clock: Clock) {
    this.#clock = clock
  }

  next(): CallbackSlot {
    const before = this.#last
    const { promise: own, resolve: done } = Promise.withResolvers<void>()
    const all = Promise.all([before, own]).then(() => {
      if (this.#last === all) this.#last = undefined
    })
    this.#last = all
    return { ready: () => this.#waitFor(before), done }
  }

  async #waitFor(before: Promise<unknown> | undefined): Promise<void> {
    if (before === undefined) return
    const timer = new AbortController()
    const timeout = sleep(this.#clock, MAX_DELAY_MS, timer.signal).catch(() => undefined)
    await Promise.race([before, timeout])
    timer.abort()
  }
}
