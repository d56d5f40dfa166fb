import { RequestLimiter, unsentError } from '../../core/backpressure/request-limiter.ts'
import { EngineError } from '../../core/contract/errors.ts'
import { systemClock } from '../../system/clock.ts'
import { atEndOfTick } from '../../system/tick.ts'
import { errorForTask, isRejectedStatement, type PostgresTask } from './errors.ts'
import type { Executor } from './executor.ts'
import { ENTRY_SEPARATOR, PROTOCOL } from './protocol.ts'
import { MAX_REPLY_BYTES } from './reader-queries.ts'
import type { Slots } from './slots.ts'

const SEPARATOR = `'${ENTRY_SEPARATOR}'`

/**
 * An expression instead of a new function, so that it needs no upgrade of the schema. It
 * stops once the reply is full.
 */
const READ_MANY = `(WITH RECURSIVE replies (n, reply, bytes) AS (
    SELECT 0, NULL::text, 0
    UNION ALL SELECT n + 1, holdfast.read_record_${PROTOCOL}(requests[n + 1]), total
    FROM (SELECT n, bytes + coalesce(pg_catalog.octet_length(reply), 0) AS total,
      pg_catalog.string_to_array($1, ${SEPARATOR}) AS requests FROM replies) previous
    WHERE n < pg_catalog.cardinality(requests) AND total < ${MAX_REPLY_BYTES})
  SELECT pg_catalog.string_agg(reply, ${SEPARATOR} ORDER BY n) FROM replies)`

/** Full histories take three statements, one after the other. */
export const MAX_RECORD_READS = 32

/**
 * Each read of a result may start work, whose write needs its own statement. The limiter sends
 * four writes for one read, so larger batches would pile up finished work that a crash repeats.
 */
export const MAX_RESULT_READS = 4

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
type SendReads<T> = (first: PostgresTask, requests: readonly string[]) => Promise<Replies<T>>

/** A rejected promise fails only its own read. */
type Replies<T> = readonly (T | Promise<T>)[]

interface Batch<T> {
  /** Distinct, so that a reply has at most one copy of the controls, which can be large. */
  readonly requests: string[]
  readonly replies: Promise<Replies<T>>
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
      return (await (
        await replies
      )[requests.indexOf(request)]) as T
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

  async #send(first: PostgresTask, requests: readonly string[]): Promise<Replies<T>> {
    const seal = (): void => {
      if (this.#unsent?.requests === requests) this.#unsent = undefined
    }
    const send = (): Promise<Replies<T>> => {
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

/** For a statement that replies only to the first requests, and to at least one, if they are large. */
export function inParts<T>(sendPart: SendReads<T>): SendReads<T> {
  return async (first, requests) => {
    const replies = [...(await sendPart(first, requests))]
    while (replies.length < requests.length) {
      const rest = requests.slice(replies.length)
      // A retry must not fetch the earlier parts again, or a slow link would make no progress.
      const fail = (error: Error) => rest.map(() => Promise.reject<T>(error))
      replies.push(...(await sendPart(first, rest).catch(fail)))
    }
    return replies
  }
}

/** `read` takes the argument of `read_record_1`, and resolves to its reply. */
export class SharedReads extends ReadBatcher<string> {
  constructor(executor: Executor, limiter: RequestLimiter, maxReads: number) {
    super(
      limiter,
      maxReads,
      inParts(async (first, requests) => {
        const argument = requests.join(ENTRY_SEPARATOR)
        const reply = await (requests.length === 1
          ? executor.call(first, 'read_record', argument)
          : executor.evaluate({ ...first, lock: undefined }, READ_MANY, argument))
        return reply.split(ENTRY_SEPARATOR)
      }),
    )
  }
}
