import type { EntryStatus, QueueEntry } from '../../../core/contract/engine.ts'

/**
 * The entries that wait for a grant. A poll and the renewal of a lease are the same request, and
 * only the second may succeed on a server that hides its identity.
 */
export class QueuedEntries {
  readonly #identities = new Set<string>()

  has({ identity }: QueueEntry): boolean {
    return this.#identities.size > 0 && this.#identities.has(identity)
  }

  /** Records the status that the entry's caller receives. */
  track(entry: QueueEntry, { state }: EntryStatus): void {
    if (state === 'waiting') this.#identities.add(entry.identity)
    else this.delete(entry)
  }

  delete({ identity }: QueueEntry): void {
    if (this.#identities.size > 0) this.#identities.delete(identity)
  }
}
