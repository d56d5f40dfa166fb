import type { PendingCalls } from '../backpressure/pending-calls.ts'
import { overloadTimeout } from '../backpressure/request-limiter.ts'
import type { Timer } from '../contract/clock.ts'
import type { Runtime } from '../runtime/runtime.ts'
import { responsiveNow } from '../timing/timeout.ts'
import { onAbort } from '../util/abort.ts'
import { LinkedList, type ListNode } from '../util/linked-list.ts'

/** One timer checks the heap and all timeouts, because a timer each would double a call's size. */
const CHECK_MS = 250

/** The started calls may hang, or depend on a queued one. First more start, then the rest fail. */
const STALL_MS = 5000
const MAX_STALL_MS = 60_000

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
  readonly queuedAt: number
  readonly resolve: () => void
  readonly reject: (reason: unknown) => void
  readonly unsubscribe: (() => void) | undefined
}

/**
 * Holds back the `once` calls of a huge batch before their first read, while they are still small,
 * and starts as many as the heap has room for.
 */
export class StartQueue {
  readonly pending: PendingCalls
  readonly #host: QueueHost
  readonly #queued = new LinkedList<QueuedCall>()
  /** The calls between `enter` and `leave`, including queued ones and running work. */
  #calls = 0
  #timer: Timer | undefined
  #stalledMs = 0
  /** How many calls were in progress when the last one started or ended. */
  #lastStarted = 0

  constructor(host: QueueHost, pending: PendingCalls) {
    this.#host = host
    this.pending = pending
    const { closing } = host.runtime
    onAbort(closing, () => {
      for (const call of this.#queued.toArray()) this.#remove(call).reject(closing.reason)
    })
  }

  get size(): number {
    return this.#queued.size
  }

  enter(): void {
    this.#calls += 1
  }

  /** Returns a promise if a call that has entered must wait. Its signal must not have aborted. */
  awaitRoom(request: QueuedRequest): Promise<void> | undefined {
    if (!this.pending.isHugeBatch) return undefined
    const { signal } = request
    return new Promise((resolve, reject) => {
      const call: QueuedCall = {
        request,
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
      if (this.size === 1) void Promise.resolve().then(this.#onBatch)
    })
  }

  leave(): void {
    this.#calls -= 1
    // Calls end in waves, during which the heap does not show those that were just started.
    if (this.size > 0) this.#start(0)
  }

  get #started(): number {
    return this.#calls - this.size
  }

  /** Runs once the whole batch has been called. */
  readonly #onBatch = (): void => {
    this.#onProgress()
    if (this.#calls <= this.pending.minBatch) this.#start(this.#calls)
    else this.#check()
  }

  readonly #check = (): void => {
    const { runtime, reservedBytes } = this.#host
    if (this.#started < this.#lastStarted) this.#onProgress()
    this.#start(this.pending.roomForStarts(reservedBytes, this.#stalledMs >= STALL_MS))
    this.#refuseOverdue()
    this.#stalledMs += CHECK_MS
    this.#timer?.cancel()
    if (this.size > 0) this.#timer = runtime.clock.setTimer(this.#check, CHECK_MS, true)
  }

  #refuseOverdue(): void {
    const { clock, engine } = this.#host.runtime
    const now = responsiveNow(clock)
    const overdue: QueuedCall[] = []
    const hasStalled = this.#stalledMs >= MAX_STALL_MS
    for (let call = this.#queued.first; call !== undefined; call = call.next) {
      const { timeoutMs } = call.request
      if (hasStalled || (timeoutMs > 0 && now - call.queuedAt >= timeoutMs)) overdue.push(call)
    }
    // An error is larger than its call, so the heap has no room for all of them at once.
    for (const call of overdue.slice(0, this.pending.minStarted)) {
      const { key, timeoutMs } = call.request
      this.#remove(call).reject(
        hasStalled ? this.pending.heapError(key) : overloadTimeout(engine.name, key, timeoutMs),
      )
    }
  }

  /** Starts `room` calls, or more if too few are in progress. */
  #start(room: number): void {
    const count = Math.max(room, this.pending.minStarted - this.#started)
    for (let left = Math.min(count, this.size); left > 0; left--) {
      this.#remove(this.#queued.first as QueuedCall).resolve()
      this.#onProgress()
    }
  }

  #remove(call: QueuedCall): QueuedCall {
    this.#queued.delete(call)
    this.pending.queued -= 1
    call.unsubscribe?.()
    if (this.size === 0) this.#timer?.cancel()
    return call
  }

  #onProgress(): void {
    this.#stalledMs = 0
    this.#lastStarted = this.#started
  }
}
