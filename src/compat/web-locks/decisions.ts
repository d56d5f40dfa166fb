import { type Clock, sleep } from '../../core/contract/clock.ts'

/** An engine that takes longer to answer one request holds up no later ones. */
const MOST_MS = 1000

/** When a request may call its callback, and what tells the later ones. */
export interface Decision {
  /** Resolves when every earlier request was granted, waits in its line, or is over. */
  due(): Promise<void>
  /** This request is decided. Calling it again changes nothing. */
  made(): void
}

/**
 * Keeps the requests of one manager in the order in which they were made, over all names: answers
 * for locks that are free come in any order, and a caller that asks for two of them is to be
 * granted the first one first.
 */
export class Decisions {
  readonly #clock: Clock
  #last: Promise<unknown> | undefined

  constructor(clock: Clock) {
    this.#clock = clock
  }

  next(): Decision {
    const before = this.#last
    let made: () => void = () => undefined
    const own = new Promise<void>((resolve) => {
      made = resolve
    })
    const all = Promise.all([before, own]).then(() => {
      if (this.#last === all) this.#last = undefined
    })
    this.#last = all
    return { due: () => this.#patiently(before), made }
  }

  async #patiently(before: Promise<unknown> | undefined): Promise<void> {
    if (before === undefined) return
    const patience = new AbortController()
    const late = sleep(this.#clock, MOST_MS, patience.signal).catch(() => undefined)
    await Promise.race([before, late])
    patience.abort()
  }
}
