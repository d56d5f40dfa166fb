import type { Clock } from '../../core/contract/clock.ts'
import type { QueueEntry } from '../../core/contract/engine.ts'
import { isOwned } from '../../core/contract/owner-info.ts'

/**
 * The holders and waiters that an engine may have to renew. The pool keeps a connection for them,
 * because the server may refuse a new login, and because its socket keeps the process running.
 */
export class ActiveEntries {
  readonly #clock: Clock
  readonly #keepOpen: (isNeeded: () => boolean) => void
  /** By identity. A lease that has expired need not be released. */
  readonly #deadlines = new Map<string, number>()

  constructor(clock: Clock, keepOpen: (isNeeded: () => boolean) => void) {
    this.#clock = clock
    this.#keepOpen = keepOpen
  }

  /** Registers an entry whose acquire has replied. `noteStatus` then sets its deadline. */
  add(entry: QueueEntry): void {
    // Neither an owned lock nor a long lease with `renew: false` is renewed in the background.
    if (isOwned(entry) || entry.grantTtlMs > entry.waitTtlMs) return
    this.#deadlines.set(entry.identity, 0)
  }

  /** Ignores an entry that has been released, because its renewal can reply after that. */
  noteStatus(entry: QueueEntry, state: string | undefined): void {
    if (!this.#deadlines.has(entry.identity)) return
    if (state !== 'held' && state !== 'waiting') return this.delete(entry)
    // A waiter can be granted the lock without another reply.
    const waitMs = state === 'waiting' ? entry.waitTtlMs : 0
    this.#deadlines.set(entry.identity, this.#clock.now() + waitMs + entry.ttlMs)
    this.#keepOpen(this.#hasAny)
  }

  delete({ identity }: QueueEntry): void {
    this.#deadlines.delete(identity)
  }

  clear(): void {
    this.#deadlines.clear()
  }

  readonly #hasAny = (): boolean => {
    const now = this.#clock.now()
    for (const [identity, deadline] of this.#deadlines) {
      if (deadline < now) this.#deadlines.delete(identity)
    }
    return this.#deadlines.size > 0
  }
}
