import { RequestLimiter, unsentError } from '../../core/backpressure/request-limiter.ts'
import { EngineError } from '../../core/contract/errors.ts'
import { systemClock } from '../../system/clock.ts'
import { atEndOfTick } from '../../system/tick.ts'
import { errorForTask, isRejectedStatement, type PostgresTask } from './errors.ts'
import type { Executor } from './executor.ts'
import { ENTRY_SEPARATOR, PROTOCOL } from './protocol.ts'
import type { Slots } from './slots.ts'

const SEPARATOR = `'${ENTRY_SEPARATOR}'`

/** An expression instead of a new function, so that it works on every schema that has records. */
const READ_MANY = `(SELECT
  pg_catalog.string_agg(holdfast.read_record_${PROTOCOL}(request), ${SEPARATOR} ORDER BY n)
  FROM pg_catalog.unnest(pg_catalog.string_to_array($1, ${SEPARATOR}))
    WITH ORDINALITY AS requests(request, n))`

/** A reply of about 90 KB with full histories. It has to arrive within one timeout. */
export const MAX_RECORD_READS = 16

/** Enough to keep the slots busy. Every acquire and release waits behind these statements. */
const MAX_WAITING = 3

/** After a failure, the queued calls go back to the core, which decides whether to retry. */
export function statementLimiter(slots: Slots): RequestLimiter {
  return new RequestLimiter(
    { clock: systemClock, requestTimeoutMs: 0, runOutside: (work) => work() },
    slots.count + MAX_WAITING,
  )
}

/** Resolves to one reply for each request. `first` is the task of the first request. */
type SendReads<T> = (first: PostgresTask, requests: readonly string[]) => Promise<readonly T[]>

interface Batch<T> {
  /** Distinct, so that a reply has at most one copy of the controls, which can be large. */
  readonly requests: string[]
  readonly replies: Promise<readonly T[]>
}

/**
 * Combines the reads of one tick, and those that arrive while the batch waits in the limiter.
 * A read joins only a batch that has not been sent, so it sees every write that preceded it.
 */
export class ReadBatcher<T> {
  readonly #limiter: RequestLimiter
  readonly #maxReads: number
  readonly #sendReads: SendReads<T>
  #unsent: Batch<T> | undefined

  constructor(limiter: RequestLimiter, maxReads: number, sendReads: SendReads<T>) {
    this.#limiter = limiter
    this.#maxReads = maxReads
    this.#sendReads = sendReads
  }

  async read(task: PostgresTask, request: string): Promise<T> {
    const { requests, replies } = this.#batchWithRoom(task)
    if (!requests.includes(request)) requests.push(request)
    try {
      return (await replies)[requests.indexOf(request)] as T
    } catch (error) {
      // The limiter refused the batch, with an error that names only its first lock.
      if (error instanceof EngineError && error.cause instanceof EngineError) {
        throw unsentError(task, error.cause)
      }
      if (requests.length === 1 || !isRejectedStatement(error)) throw errorForTask(error, task)
      // One read may be the cause, such as a name outside the database's encoding.
      return (await this.#send(task, [request]))[0] as T
    }
  }

  #batchWithRoom(task: PostgresTask): Batch<T> {
    if (this.#unsent === undefined || this.#unsent.requests.length === this.#maxReads) {
      const requests: string[] = []
      const replies = new Promise<void>(atEndOfTick).then(() => this.#send(task, requests))
      this.#unsent = { requests, replies }
    }
    return this.#unsent
  }

  async #send(first: PostgresTask, requests: readonly string[]): Promise<readonly T[]> {
    const seal = (): void => {
      if (this.#unsent?.requests === requests) this.#unsent = undefined
    }
    const send = (): Promise<readonly T[]> => {
      seal()
      return this.#sendReads(first, requests)
    }
    try {
      return await this.#limiter.send(send, { operation: 'read', lock: first.lock })
    } finally {
      // In an outage, the limiter refuses a batch without sending it.
      seal()
    }
  }
}

/** `read` takes the argument of `read_record_1`, and resolves to its reply. */
export class SharedReads extends ReadBatcher<string> {
  constructor(executor: Executor, limiter: RequestLimiter) {
    super(limiter, MAX_RECORD_READS, async (first, requests) => {
      const argument = requests.join(ENTRY_SEPARATOR)
      const reply = await (requests.length === 1
        ? executor.call(first, 'read_record', argument)
        : executor.evaluate({ ...first, lock: undefined }, READ_MANY, argument))
      return reply.split(ENTRY_SEPARATOR)
    })
  }
}
