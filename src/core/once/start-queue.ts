import type { PendingCalls } from '../backpressure/pending-calls.ts'
import { overloadTimeout } from '../backpressure/request-limiter.ts'
import type { Timer } from '../contract/clock.ts'
import type { Runtime } from '../runtime/runtime.ts'
import { responsiveNow } from '../timing/timeout.ts'
import { onAbort } from '../util/abort.ts'
import { LinkedList, type ListNode } from '../util/linked-list.ts'

/** One timer checks the heap and all timeouts, because a timer each would double a call's size. */
const CHECK_MS = 100

/** The started calls may hang, or depend on a queued one. */
const MAX_WAIT_MS = 60_000

/** A queued call takes heap too, so only this many may wait per started call. */
const QUEUED_PER_STARTED = 1 / 3

interface QueueHost {
  readonly runtime: Runtime
  /** What the started calls have yet to allocate. */
  readonly reservedBytes: number
}

interface QueuedRequest {
  readonly key: string
  readonly timeoutMs: number
  readonly signal: AbortSignal | undefined
}

interface QueuedCall extends ListNode<QueuedCall> {
  readonly request: QueuedRequest
  readonly ticket: number
  readonly queuedAt: number
  readonly resolve: () => void
  readonly reject: (reason: unknown) => void
  readonly unsubscribe: (() => void) | undefined
}

/**
 * Lets some of the `once` calls that the heap has no room for wait before their first read, while
 * they are still small. Calls that `PendingCalls` accepts never wait here.
 */
export class StartQueue {
  readonly pending: PendingCalls
  readonly #host: QueueHost
  readonly #queued = new LinkedList<QueuedCall>()
  /** The calls between `enter` and `leave`, including queued ones and running work. */
  #calls = 0
  #nextTicket = 0
  /** How many calls have left their room to a queued one since the last check. */
  #vacated = 0
  #timer: Timer | undefined

  constructor(host: QueueHost, pending: PendingCalls) {
    this.#host = host
    this.pending = pending
    const { closing } = host.runtime
    onAbort(closing, () => {
      for (const call of this.#queued.toArray()) this.#remove(call).reject(closing.reason)
    })
  }

  /** Returns the call's ticket, which gives its order of arrival. */
  enter(): number {
    this.#calls += 1
    return this.#nextTicket++
  }

  leave(ticket: number, hasStarted: boolean): void {
    this.#calls -= 1
    const { first } = this.#queued
    // A later call frees only the room that it took, however many of them come and go.
    if (hasStarted && first !== undefined && ticket < first.ticket) this.#vacated += 1
  }

  /** Whether a call that has entered and was refused may wait instead. */
  accepts({ timeoutMs }: QueuedRequest): boolean {
    const queued = this.#queued.size + 1
    const isWithinBound = queued <= (this.#calls - queued) * QUEUED_PER_STARTED
    return timeoutMs > 0 && isWithinBound && this.pending.canQueue
  }

  /** The request's signal must not have aborted. */
  awaitRoom(request: QueuedRequest, ticket: number): Promise<void> {
    const { signal } = request
    return new Promise((resolve, reject) => {
      const call: QueuedCall = {
        request,
        ticket,
        queuedAt: responsiveNow(this.#host.runtime.clock),
        resolve,
        reject,
        unsubscribe: signal && onAbort(signal, () => this.#remove(call).reject(signal.reason)),
        list: undefined,
        previous: undefined,
        next: undefined,
      }
      this.#queued.add(call)
      this.pending.queued += 1
      if (this.#queued.size === 1) this.#scheduleCheck()
    })
  }

  /** Calls end in waves, and their memory is free only afterwards, so `leave` starts none itself. */
  #scheduleCheck(): void {
    this.#vacated = 0
    this.#timer = this.#host.runtime.clock.setTimer(() => this.#check(), CHECK_MS, true)
  }

  #check(): void {
    const { clock, engine } = this.#host.runtime
    const now = responsiveNow(clock)
    let room = Math.max(this.#vacated, this.pending.room(this.#host.reservedBytes))
    for (const call of this.#queued.toArray()) {
      const { key, timeoutMs } = call.request
      const waitedMs = now - call.queuedAt
      if (waitedMs >= timeoutMs) {
        this.#remove(call).reject(overloadTimeout(engine.name, key, timeoutMs))
      } else if (room > 0) {
        room -= 1
        this.#remove(call).resolve()
      } else if (waitedMs >= MAX_WAIT_MS) {
        this.#remove(call).reject(this.pending.heapError(key, this.#calls - 1))
      }
    }
    if (this.#queued.size > 0) this.#scheduleCheck()
  }

  #remove(call: QueuedCall): QueuedCall {
    this.#queued.delete(call)
    this.pending.queued -= 1
    call.unsubscribe?.()
    if (this.#queued.size === 0) this.#timer?.cancel()
    return call
  }
}
