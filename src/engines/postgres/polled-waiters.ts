import type { EntryKey } from '../shared/mailboxes.ts'

/** Two, so that a poll which finds one grant also shows that the next waiter has none. */
const MIN_WINDOW = 2

/** Bounds the part of a poll that one lock takes. */
const MAX_WINDOW = 256

interface Waiter extends EntryKey {
  readonly ticket: number
}

interface Queue {
  /** In order of their tickets, as on the server. */
  readonly waiters: Waiter[]
  /** How many waiters the next poll checks. */
  window: number
}

/**
 * The waiters that no listener covers. Grants are made in queue order, so a poll checks only the
 * first few of each lock, and its cost does not depend on the length of the queue.
 */
export class PolledWaiters {
  readonly #queues = new Map<string, Queue>()
  readonly #byIdentity = new Map<string, Waiter>()

  get names(): Iterable<string> {
    return this.#queues.keys()
  }

  get size(): number {
    return this.#byIdentity.size
  }

  has(name: string): boolean {
    return this.#queues.has(name)
  }

  add({ name, identity }: EntryKey, ticket: number): void {
    if (this.#byIdentity.get(identity)?.ticket === ticket) return
    const waiter = { name, identity, ticket }
    this.delete(waiter)
    this.#byIdentity.set(identity, waiter)
    const queue = this.#queues.get(name)
    if (queue === undefined) {
      this.#queues.set(name, { waiters: [waiter], window: MIN_WINDOW })
      return
    }
    const index = queue.waiters.findLastIndex((other) => other.ticket <= ticket) + 1
    queue.waiters.splice(index, 0, waiter)
  }

  delete({ identity }: EntryKey): void {
    const waiter = this.#byIdentity.get(identity)
    if (waiter === undefined) return
    this.#byIdentity.delete(identity)
    const { waiters } = this.#queues.get(waiter.name) as Queue
    if (waiters[0] === waiter) waiters.shift()
    else waiters.splice(waiters.indexOf(waiter), 1)
    if (waiters.length === 0) this.#queues.delete(waiter.name)
  }

  /** The waiters of a lock that the next poll checks. */
  front(name: string): readonly EntryKey[] {
    const queue = this.#queues.get(name)
    return queue?.waiters.slice(0, queue.window) ?? []
  }

  /** Doubles a lock's window while grants may reach beyond it, and resets it otherwise. */
  resizeWindow(name: string, shouldGrow: boolean): void {
    const queue = this.#queues.get(name)
    if (queue === undefined) return
    queue.window = shouldGrow ? Math.min(MAX_WINDOW, queue.window * 2) : MIN_WINDOW
  }
}
