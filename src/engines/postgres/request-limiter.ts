import { isOutcomeUnknown } from './errors.ts'

/** More would time out in the pool's queue, and delay renewals and the application's queries. */
const MAX_IN_FLIGHT = 32

type Resume = (maySend: boolean) => void

/**
 * Limits concurrent record calls, of which an application may start thousands. A request's
 * timeout starts only when it is sent.
 */
export class RequestLimiter {
  /** Writes have priority, because their callers hold a lock. */
  readonly #urgent = new Set<Resume>()
  readonly #others = new Set<Resume>()
  #inFlight = 0
  #replies = 0

  /** Runs `call` once a slot is free. Rejects without sending if the server stops responding. */
  async send<T>(
    call: () => Promise<T>,
    { isUrgent, unsentError }: { readonly isUrgent: boolean; readonly unsentError: () => Error },
  ): Promise<T> {
    if (this.#inFlight < MAX_IN_FLIGHT) this.#inFlight += 1
    else if (!(await this.#enqueue(isUrgent ? this.#urgent : this.#others))) throw unsentError()
    const repliesBefore = this.#replies
    try {
      const reply = await call()
      this.#replies += 1
      return reply
    } catch (error) {
      // No request got a reply meanwhile, so the queued ones would only time out in turn.
      if (isOutcomeUnknown(error) && repliesBefore === this.#replies) this.rejectQueued()
      throw error
    } finally {
      this.#releaseSlot()
    }
  }

  rejectQueued(): void {
    for (const queue of [this.#urgent, this.#others]) {
      for (const resume of queue) resume(false)
      queue.clear()
    }
  }

  #enqueue(queue: Set<Resume>): Promise<boolean> {
    return new Promise((resolve) => queue.add(resolve))
  }

  #releaseSlot(): void {
    const queue = this.#urgent.size > 0 ? this.#urgent : this.#others
    const [resume] = queue
    if (resume === undefined) {
      this.#inFlight -= 1
      return
    }
    queue.delete(resume)
    resume(true)
  }
}
