import type { Clock, Timer } from '../contract/clock.ts'
import { closedError, EngineError, type Outcome, OverloadError } from '../contract/errors.ts'
import { responsiveNow } from '../timing/timeout.ts'
import { LinkedList, type ListNode } from '../util/linked-list.ts'

/** Describes an engine call, for its priority and for the error if it is never sent. */
export interface RequestInfo {
  /** `release`, `renew` and `write` serve a current holder, so they are urgent. */
  readonly operation: string
  readonly lock?: string | undefined
}

/** An engine call with its handlers, which save a promise and a closure for each of them. */
export interface Request<T, R> extends RequestInfo {
  call(): Promise<T>
  /** `now` is set if the clock was just read. */
  onReply(reply: T, now?: number): R
  onError(error: unknown): Promise<R>
}

interface QueuedRequest extends ListNode<QueuedRequest> {
  readonly resume: () => void
  readonly arrival: number
}

type Refusal = (info: RequestInfo) => Error

export interface LimiterSettings {
  readonly clock: Clock
  /** Queued calls are refused once the engine has only failed for this long. */
  readonly requestTimeoutMs: number
  /** Leaves the async context of the call that happened to make room. */
  readonly runOutside: (work: () => void) => void
}

/**
 * Urgent and normal requests each have this share of the limit to themselves. Stuck acquires
 * therefore cannot delay a release, and constant renewals cannot starve an acquire.
 */
const RESERVE = 0.25

/**
 * Bounds the engine calls in flight, and queues the others in call order. An engine starts its
 * timeout when it receives a call, so a burst waits here instead of timing out there.
 */
export class RequestLimiter {
  /** When a reply last made room for a queued call, on the `responsiveNow` scale. */
  advancedAt: number = Number.NEGATIVE_INFINITY
  /** The same for a reply that left any other call unfinished, whether queued or in flight. */
  progressedAt: number = Number.NEGATIVE_INFINITY
  readonly #settings: LimiterSettings
  readonly #limit: number
  readonly #failurePauseMs: number
  readonly #urgent = new LinkedList<QueuedRequest>()
  readonly #normal = new LinkedList<QueuedRequest>()
  #arrivals = 0
  #inFlight = 0
  #urgentInFlight = 0
  /** While a queued call resumes: what its `send` does instead of queueing again. */
  #turn: 'send' | Refusal | undefined
  /** The time of the first failure since the last reply. */
  #failingSince: number | undefined
  /** Slots that stay taken after a failure, until the timer fires. */
  #pause: { slots: number; readonly timer: Timer } | undefined

  /** `failurePauseMs` limits the rate at which a backlog is sent to an engine that fails fast. */
  constructor(settings: LimiterSettings, limit: number, failurePauseMs = 0) {
    this.#settings = settings
    this.#limit = limit
    this.#failurePauseMs = failurePauseMs
  }

  /** Whether a call that starts new work would have to queue. */
  get isFull(): boolean {
    return this.#normal.size > 0 || !this.#hasRoom(this.#normal)
  }

  /** Makes the call synchronously if there is room. */
  send<T>(call: () => Promise<T>, { operation, lock }: RequestInfo): Promise<T> {
    return this.submit<T, T>({ operation, lock, call, onReply: same, onError: rejected })
  }

  /** Like `send`, and settles with the result of the request's handlers. */
  submit<T, R>(request: Request<T, R>): Promise<R> {
    const turn = this.#turn
    this.#turn = undefined
    if (typeof turn === 'function') return rejected(turn(request)).catch((e) => request.onError(e))
    const { operation } = request
    const isUrgent = operation === 'release' || operation === 'renew' || operation === 'write'
    const queue = isUrgent ? this.#urgent : this.#normal
    if (turn === undefined && (queue.size > 0 || !this.#hasRoom(queue))) {
      return this.#submitLater(request, queue)
    }
    this.#inFlight += 1
    if (isUrgent) this.#urgentInFlight += 1
    return attempt(request).then(
      (reply) => {
        if (isUrgent) this.#urgentInFlight -= 1
        return request.onReply(reply, this.#onReply())
      },
      (error: unknown) => {
        if (isUrgent) this.#urgentInFlight -= 1
        this.#onFailure(error)
        return request.onError(error)
      },
    )
  }

  /** The handlers are attached now, so that they run in the async context of this call. */
  #submitLater<T, R>(request: Request<T, R>, queue: LinkedList<QueuedRequest>): Promise<R> {
    return new Promise<T>((resolve) => {
      this.enqueue(() => resolve(this.send(() => request.call(), request)), queue)
    }).then(
      (reply) => request.onReply(reply),
      (error: unknown) => request.onError(error),
    )
  }

  /**
   * Queues a call before it is prepared, which takes far less memory than a pending `send`.
   * `resume` may call `send` once, synchronously.
   */
  enqueue(resume: () => void, queue: LinkedList<QueuedRequest> = this.#normal): void {
    const arrival = this.#arrivals++
    queue.add({ resume, arrival, list: undefined, previous: undefined, next: undefined })
  }

  close(): void {
    this.#pause?.timer.cancel()
    this.#resumeQueued(({ lock }) => closedError(lock))
  }

  get #hasQueued(): boolean {
    return this.#urgent.size > 0 || this.#normal.size > 0
  }

  #hasRoom(queue: LinkedList<QueuedRequest>): boolean {
    if (this.#inFlight >= this.#limit * (1 + RESERVE)) return false
    if (queue === this.#urgent) return true
    const urgent = this.#urgent.first
    if (urgent === undefined && this.#inFlight < this.#limit) return true
    // An acquire must not overtake an earlier release of its lock.
    if (urgent && (queue.first === undefined || urgent.arrival < queue.first.arrival)) return false
    return this.#inFlight - this.#urgentInFlight < this.#limit * RESERVE
  }

  /** Returns the current time, if it had to read the clock. */
  #onReply(): number | undefined {
    this.#inFlight -= 1
    this.#failingSince = undefined
    if (this.#inFlight === 0 && !this.#hasQueued) return undefined
    const { clock } = this.#settings
    const now = clock.now()
    this.progressedAt = responsiveNow(clock, now)
    if (!this.#hasQueued) return now
    this.advancedAt = this.progressedAt
    this.#resumeQueued('send')
    return undefined
  }

  #onFailure(error: unknown): void {
    this.#inFlight -= 1
    if (!(error instanceof EngineError && error.transient)) return this.#resumeQueued('send')
    const { clock, requestTimeoutMs } = this.#settings
    const now = responsiveNow(clock)
    this.#failingSince ??= now
    if (this.#failurePauseMs > 0 && this.#hasQueued) this.#pauseSlot()
    // In an outage, the queued calls would otherwise have to time out one slot at a time.
    const isOutage = now - this.#failingSince >= requestTimeoutMs
    this.#resumeQueued(isOutage ? (info) => unsentError(info, error) : 'send')
  }

  #pauseSlot(): void {
    const end = (): void => {
      this.#inFlight -= pause.slots
      this.#pause = undefined
      this.#resumeQueued('send')
    }
    const { clock } = this.#settings
    const pause = this.#pause ?? {
      slots: 0,
      timer: clock.setTimer(end, this.#failurePauseMs, true),
    }
    this.#pause = pause
    pause.slots += 1
    this.#inFlight += 1
  }

  /** Resumes as many calls as there is room for, or refuses them all. */
  #resumeQueued(turn: 'send' | Refusal): void {
    this.#settings.runOutside(() => {
      const queues = [this.#normal, this.#urgent]
      const isReady = (queue: LinkedList<QueuedRequest>): boolean =>
        queue.size > 0 && (turn !== 'send' || this.#hasRoom(queue))
      for (let queue = queues.find(isReady); queue !== undefined; queue = queues.find(isReady)) {
        const next = queue.first as QueuedRequest
        queue.delete(next)
        this.#turn = turn
        next.resume()
        this.#turn = undefined
      }
    })
  }
}

/** A custom engine may throw, or return a plain value. */
function attempt<T>(request: Pick<Request<T, unknown>, 'call'>): Promise<T> {
  try {
    return Promise.resolve(request.call())
  } catch (error) {
    return rejected(error)
  }
}

function same<T>(reply: T): T {
  return reply
}

function rejected(error: unknown): Promise<never> {
  return Promise.reject(error as Error)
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

/** The error for a call that timed out while the engine was serving earlier ones. */
export function overloadTimeout(
  engine: string,
  lock: string,
  timeoutMs: number,
  outcome?: Outcome,
): OverloadError {
  const problem =
    `timeoutMs (${timeoutMs} ms) passed behind other calls of this process; start fewer at ` +
    'once, or raise timeoutMs'
  return new OverloadError(engine, lock, problem, outcome)
}
