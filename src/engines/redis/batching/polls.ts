import type { EntryStatus, QueueEntry, Unknown } from '../../../core/contract/engine.ts'
import { EngineError } from '../../../core/contract/errors.ts'

type Renew = (places: readonly QueueEntry[]) => Promise<readonly (EntryStatus | Unknown)[]>

/**
 * One look for all waiters that joined a line before their process listened. The first rush of a
 * process would send one more command for each of them otherwise.
 */
export class SharedLook {
  readonly #renew: Renew
  #places: QueueEntry[] = []
  #answers: ReturnType<Renew> | undefined

  constructor(renew: Renew) {
    this.#renew = renew
  }

  /** Where the place stands; `undefined` where the waiter has to ask for itself. */
  async look(place: QueueEntry): Promise<EntryStatus | undefined> {
    const at = this.#places.push(place) - 1
    this.#answers ??= this.#send()
    const answer = (await this.#answers)[at]
    return answer === undefined || answer.state === 'unknown' || answer.state === 'absent'
      ? undefined
      : answer
  }

  async #send(): ReturnType<Renew> {
    // All waiters of one subscription go on in the same turn of the event loop.
    await Promise.resolve()
    const places = this.#places
    this.#places = []
    this.#answers = undefined
    try {
      return await this.#renew(places)
    } catch (error) {
      if (!(error instanceof EngineError)) throw error
      return []
    }
  }
}
