import { type RequestLimiter, unsentError } from '../../core/backpressure/request-limiter.ts'
import { EngineError } from '../../core/contract/errors.ts'
import { atEndOfTick } from '../../system/tick.ts'
import { errorForTask, isRejectedStatement, type PostgresTask } from './errors.ts'
import type { Executor } from './executor.ts'
import { ENTRY_SEPARATOR, PROTOCOL } from './protocol.ts'

const SEPARATOR = `'${ENTRY_SEPARATOR}'`

/** An expression instead of a new function, so that it works on every schema that has records. */
const READ_MANY = `(SELECT
  pg_catalog.string_agg(holdfast.read_record_${PROTOCOL}(request), ${SEPARATOR} ORDER BY n)
  FROM pg_catalog.unnest(pg_catalog.string_to_array($1, ${SEPARATOR}))
    WITH ORDINALITY AS requests(request, n))`

/** A reply of about 90 KB with full histories. It has to arrive within one timeout. */
const MAX_READS = 16

interface Batch {
  /** Distinct, so that a reply has at most one copy of the controls, which can be large. */
  readonly requests: string[]
  readonly replies: Promise<string[]>
}

/**
 * Combines the reads of one tick, and those that arrive while the batch waits in the limiter.
 * A read joins only a batch that has not been sent, so it sees every write that preceded it.
 */
export class SharedReads {
  readonly #executor: Executor
  readonly #limiter: RequestLimiter
  #unsent: Batch | undefined

  constructor(executor: Executor, limiter: RequestLimiter) {
    this.#executor = executor
    this.#limiter = limiter
  }

  /** Takes the argument of `read_record_1`, and resolves to its reply. */
  async read(task: PostgresTask, request: string): Promise<string> {
    const { requests, replies } = this.#batchWithRoom(task)
    if (!requests.includes(request)) requests.push(request)
    try {
      return (await replies)[requests.indexOf(request)] as string
    } catch (error) {
      // The limiter refused the batch, with an error that names only its first lock.
      if (error instanceof EngineError && error.cause instanceof EngineError) {
        throw unsentError(task, error.cause)
      }
      if (requests.length === 1 || !isRejectedStatement(error)) throw errorForTask(error, task)
      // One read may be the cause, such as a name outside the database's encoding.
      return (await this.#send(task, [request]))[0] as string
    }
  }

  #batchWithRoom(task: PostgresTask): Batch {
    if (this.#unsent === undefined || this.#unsent.requests.length === MAX_READS) {
      const requests: string[] = []
      const replies = new Promise<void>(atEndOfTick).then(() => this.#send(task, requests))
      this.#unsent = { requests, replies }
    }
    return this.#unsent
  }

  async #send(first: PostgresTask, requests: readonly string[]): Promise<string[]> {
    const seal = (): void => {
      if (this.#unsent?.requests === requests) this.#unsent = undefined
    }
    const send = (): Promise<string> => {
      seal()
      const argument = requests.join(ENTRY_SEPARATOR)
      return requests.length === 1
        ? this.#executor.call(first, 'read_record', argument)
        : this.#executor.evaluate({ ...first, lock: undefined }, READ_MANY, argument)
    }
    try {
      const reply = await this.#limiter.send(send, { operation: 'read', lock: first.lock })
      return reply.split(ENTRY_SEPARATOR)
    } finally {
      // In an outage, the limiter refuses a batch without sending it.
      seal()
    }
  }
}
