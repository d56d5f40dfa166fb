import { EngineError } from '../../core/contract/errors.ts'

/**
 * How many calls are on their way at once. More would stand in the queue of the client's pool, in
 * front of the program's own statements and of renewals, and be given up there.
 */
const MOST_SENT = 32

/** Resolves to whether the call may be sent. */
type Turn = (isSent: boolean) => void

/**
 * Sends calls as others are answered. A program may ask for thousands of locks at once, and the
 * time that an answer may take begins when a call is sent.
 */
export class Outbox {
  /** Those who wait to send. A release goes first: it lets others in. */
  readonly #releases = new Set<Turn>()
  readonly #others = new Set<Turn>()
  #sent = 0
  #answers = 0

  /** Runs `call` in its turn; rejects with `unsent()` where the server is silent until then. */
  async send<T>(
    call: () => Promise<T>,
    { isRelease, unsent }: { readonly isRelease: boolean; readonly unsent: () => Error },
  ): Promise<T> {
    if (this.#sent < MOST_SENT) this.#sent += 1
    else if (!(await this.#turn(isRelease ? this.#releases : this.#others))) throw unsent()
    const before = this.#answers
    try {
      const answer = await call()
      this.#answers += 1
      return answer
    } catch (error) {
      // Each would wait as long for nothing, one after the other.
      const isSilent = error instanceof EngineError && error.outcome === 'unknown'
      if (isSilent && before === this.#answers) this.giveUp()
      throw error
    } finally {
      this.#next()
    }
  }

  /** Nobody who waits will be sent. */
  giveUp(): void {
    for (const waiting of [this.#releases, this.#others]) {
      for (const turn of waiting) turn(false)
      waiting.clear()
    }
  }

  #turn(waiting: Set<Turn>): Promise<boolean> {
    return new Promise((resolve) => waiting.add(resolve))
  }

  #next(): void {
    const waiting = this.#releases.size > 0 ? this.#releases : this.#others
    const [turn] = waiting
    if (turn === undefined) {
      this.#sent -= 1
      return
    }
    waiting.delete(turn)
    turn(true)
  }
}
