import type { EntryStatus, QueueEntry, Unknown } from '../../../core/contract/engine.ts'
import { EngineError } from '../../../core/contract/errors.ts'

type Renew = (entries: readonly QueueEntry[]) => Promise<readonly (EntryStatus | Unknown)[]>

/**
 * Combines the polls of waiters that queued before their subscription was ready. Otherwise a burst
 * of acquires at startup would cost one extra command per waiter.
 */
export class PollBatcher {
  readonly #renew: Renew
  #entries: QueueEntry[] = []
  #statuses: ReturnType<Renew> | undefined

  constructor(renew: Renew) {
    this.#renew = renew
  }

  /** Resolves to `undefined` if the waiter must repeat its acquire. */
  async poll(entry: QueueEntry): Promise<EntryStatus | undefined> {
    const index = this.#entries.push(entry) - 1
    this.#statuses ??= this.#send()
    const status = (await this.#statuses)[index]
    return status === undefined || status.state === 'unknown' || status.state === 'absent'
      ? undefined
      : status
  }

  async #send(): ReturnType<Renew> {
    // Collect the other waiters of this subscription, which resume in the same tick.
    await Promise.resolve()
    const entries = this.#entries
    this.#entries = []
    this.#statuses = undefined
    try {
      return await this.#renew(entries)
    } catch (error) {
      if (!(error instanceof EngineError)) throw error
      return []
    }
  }
}
