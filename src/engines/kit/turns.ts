/**
 * Calls for existing holders and waiters come first, so that a burst cannot delay a renewal until
 * its lease expires. Acquires come last, because each of them causes further calls.
 */
export type Priority = 'entry' | 'other' | 'acquire'

/** One turn in this many goes to the oldest call of a lower priority, so that none starves. */
const OLDEST_EVERY = 4

/** The calls that wait for a turn to use the store. */
export class Turns<Call> {
  /** Oldest first. */
  readonly #all = new Set<Call>()
  readonly #first = { entry: new Set<Call>(), other: new Set<Call>() }
  readonly #lower = new Set<Call>()
  #turn = 0

  get oldest(): Call | undefined {
    return this.#all.values().next().value
  }

  /** Adds a call, or raises its priority. */
  add(call: Call, priority: Priority): void {
    this.#all.add(call)
    if (priority !== 'entry') this.#lower.add(call)
    if (priority !== 'acquire') this.#first[priority].add(call)
  }

  delete(call: Call): void {
    this.#all.delete(call)
    this.#lower.delete(call)
    this.#first.entry.delete(call)
    this.#first.other.delete(call)
  }

  /** Chooses the call for the next turn, without removing it. */
  next(): Call | undefined {
    this.#turn = (this.#turn + 1) % OLDEST_EVERY
    if (this.#turn === 0) return this.#lower.values().next().value ?? this.oldest
    const { entry, other } = this.#first
    return entry.values().next().value ?? other.values().next().value ?? this.oldest
  }
}
