import { abortable } from '../../core/util/abort.ts'

/**
 * Sends a manager's requests for one name one at a time, so that the connection cannot reorder
 * them. Each is sent once the previous one is queued or has settled.
 */
export class RequestOrder {
  readonly #last = new Map<string, Promise<void>>()

  /**
   * Calls `enter` after all earlier requests. It must call `onQueued` to unblock the next one.
   * Rejects with the signal's reason if the signal aborts first.
   */
  async enqueue<T>(
    name: string,
    signal: AbortSignal | undefined,
    enter: (onQueued: () => void) => Promise<T>,
  ): Promise<T> {
    const before = this.#last.get(name)
    const { promise: queued, resolve: onQueued } = Promise.withResolvers<void>()
    // Aborting this request must not let later ones overtake earlier ones.
    const done = Promise.all([before, queued]).then(() => {
      if (this.#last.get(name) === done) this.#last.delete(name)
    })
    this.#last.set(name, done)
    try {
      if (before !== undefined) await abortable(signal, () => before)
      return await enter(onQueued)
    } finally {
      onQueued()
    }
  }

  /** Resolves when all requests so far are queued or have settled. */
  async all(): Promise<void> {
    await Promise.all(this.#last.values())
  }
}
