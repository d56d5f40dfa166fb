import type { QueueEntry } from '../../../core/contract/engine.ts'

export interface Waiter {
  readonly entry: QueueEntry
  readonly ticket: number
  /** On the engine's clock. Tickets follow the wall clock even if that one is simulated. */
  readonly joinedAt: number
  expiresAt: number
}

/** The waiters of one lock, sorted by ticket and indexed by identity. */
export class WaiterList {
  readonly #byIdentity = new Map<string, Waiter>()
  #sorted: Waiter[] = []

  get all(): readonly Waiter[] {
    return this.#sorted
  }

  get first(): Waiter | undefined {
    return this.#sorted[0]
  }

  get(identity: string): Waiter | undefined {
    return this.#byIdentity.get(identity)
  }

  add(waiter: Waiter): void {
    this.#byIdentity.set(waiter.entry.identity, waiter)
    this.#sorted.splice(this.#upperBound(waiter.ticket), 0, waiter)
  }

  delete(waiter: Waiter): void {
    this.#byIdentity.delete(waiter.entry.identity)
    this.#sorted.splice(this.indexOf(waiter), 1)
  }

  /** Returns the deleted waiters. */
  deleteExpired(nowMs: number): readonly Waiter[] {
    const expired = this.#sorted.filter(({ expiresAt }) => expiresAt <= nowMs)
    if (expired.length > 0) this.#sorted = this.#sorted.filter(({ expiresAt }) => expiresAt > nowMs)
    for (const { entry } of expired) this.#byIdentity.delete(entry.identity)
    return expired
  }

  /** The waiter must be in the list. */
  indexOf(waiter: Waiter): number {
    let index = this.#upperBound(waiter.ticket) - 1
    // Tickets are unique, except for those restored after data loss.
    while (this.#sorted[index] !== waiter) index--
    return index
  }

  /** Binary search for the index of the first waiter with a larger ticket. */
  #upperBound(ticket: number): number {
    let low = 0
    let high = this.#sorted.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if ((this.#sorted[middle] as Waiter).ticket <= ticket) low = middle + 1
      else high = middle
    }
    return low
  }
}
