import type { Clock } from '../contract/clock.ts'
import { closedError, EngineError } from '../contract/errors.ts'
import { responsiveNow } from '../timing/timeout.ts'
import { LinkedList, type ListNode } from '../util/linked-list.ts'

/** Describes an engine call, for its priority and for the error if it is never sent. */
export interface RequestInfo {
  /** `acquire` and `read` start new work, so every other operation goes before them. */
  readonly operation: string
  readonly lock?: string | undefined
}

interface QueuedRequest extends ListNode<QueuedRequest> {
  readonly info: RequestInfo
  readonly resolve: () => void
  readonly reject: (reason: Error) => void
}

/** Urgent requests may exceed the limit by this share, so stuck acquires cannot delay a release. */
const URGENT_RESERVE = 0.25

/**
 * Bounds the engine calls in flight, and queues the others in call order. An engine starts its
 * timeout when it receives a call, so a burst waits here instead of timing out there.
 */
export class RequestLimiter {
  /** The number of calls that have succeeded. */
  replies = 0
  /** When a reply last made room for a queued call, on the `responsiveNow` scale. */
  advancedAt: number = Number.NEGATIVE_INFINITY
  readonly #clock: Clock
  readonly #limit: number
  readonly #outageMs: number
  readonly #urgent = new LinkedList<QueuedRequest>()
  readonly #normal = new LinkedList<QueuedRequest>()
  #inFlight = 0
  /** Set until the calls that were given a slot have been sent, so that none is overtaken. */
  #isDraining = false
  /** The time of the first failure since the last reply. */
  #failingSince: number | undefined

  /** Queued calls are rejected once the engine has only failed for `outageMs`. */
  constructor(clock: Clock, limit: number, outageMs: number) {
    this.#clock = clock
    this.#limit = limit
    this.#outageMs = outageMs
  }

  /** Makes the call synchronously if there is room. */
  send<T>(call: () => Promise<T>, info: RequestInfo): Promise<T> {
    const isUrgent = info.operation !== 'acquire' && info.operation !== 'read'
    const queue = isUrgent ? this.#urgent : this.#normal
    if (this.#isDraining || queue.size > 0 || !this.#hasRoom(queue)) {
      return this.#sendLater(call, info, queue)
    }
    this.#inFlight += 1
    return this.#start(call)
  }

  close(): void {
    this.#rejectQueued(({ lock }) => closedError(lock))
  }

  get #hasQueued(): boolean {
    return this.#urgent.size > 0 || this.#normal.size > 0
  }

  #hasRoom(queue: LinkedList<QueuedRequest>): boolean {
    if (queue === this.#urgent) return this.#inFlight < this.#limit * (1 + URGENT_RESERVE)
    return this.#inFlight < this.#limit && this.#urgent.size === 0
  }

  /** Awaiting a promise keeps the call in the async context of its caller. */
  async #sendLater<T>(
    call: () => Promise<T>,
    info: RequestInfo,
    queue: LinkedList<QueuedRequest>,
  ): Promise<T> {
    await new Promise<void>((resolve, reject) => {
      queue.add({ info, resolve, reject, list: undefined, previous: undefined, next: undefined })
    })
    return await this.#start(call)
  }

  #start<T>(call: () => Promise<T>): Promise<T> {
    let reply: Promise<T>
    try {
      reply = Promise.resolve(call())
    } catch (error) {
      reply = Promise.reject(error as Error)
    }
    reply.then(this.#onReply, this.#onFailure)
    return reply
  }

  readonly #onReply = (): void => {
    this.replies += 1
    this.#failingSince = undefined
    if (this.#hasQueued) this.advancedAt = responsiveNow(this.#clock)
    this.#freeSlot()
  }

  readonly #onFailure = (error: unknown): void => {
    if (error instanceof EngineError && error.transient) {
      const now = responsiveNow(this.#clock)
      this.#failingSince ??= now
      // Otherwise the queued calls would have to time out one slot at a time.
      if (now - this.#failingSince >= this.#outageMs) {
        this.#rejectQueued((info) => unsentError(info, error))
      }
    }
    this.#freeSlot()
  }

  #freeSlot(): void {
    this.#inFlight -= 1
    if (this.#hasQueued && !this.#isDraining) void this.#drain()
  }

  async #drain(): Promise<void> {
    this.#isDraining = true
    while (this.#resume(this.#urgent) + this.#resume(this.#normal) > 0) await Promise.resolve()
    this.#isDraining = false
  }

  /** Gives the free slots to the front of the queue, and returns how many calls got one. */
  #resume(queue: LinkedList<QueuedRequest>): number {
    const before = queue.size
    for (let next = queue.first; next !== undefined && this.#hasRoom(queue); next = queue.first) {
      queue.delete(next)
      this.#inFlight += 1
      next.resolve()
    }
    return before - queue.size
  }

  #rejectQueued(errorFor: (info: RequestInfo) => Error): void {
    for (const queue of [this.#urgent, this.#normal]) {
      for (const request of queue.toArray()) {
        queue.delete(request)
        request.reject(errorFor(request.info))
      }
    }
  }
}

/** The error for a call that was still waiting in this process when the engine became unusable. */
export function unsentError({ operation, lock }: RequestInfo, cause: EngineError): EngineError {
  return new EngineError({
    engine: cause.engine,
    operation,
    outcome: 'none',
    transient: true,
    problem: 'it was not sent, because earlier requests keep failing; check the server',
    lock,
    cause,
  })
}
