import { type Clock, sleep } from '../contract/clock.ts'
import { blockedTotal } from '../timing/timeout.ts'
import { onAbort } from '../util/abort.ts'
import { LinkedList, type ListNode } from '../util/linked-list.ts'
import type { RenewalScheduler } from './renewal-scheduler.ts'

/** After this much blocking, the event loop gets a turn before more work starts. */
const YIELD_AFTER_MS = 100

/** Called from a microtask, it runs `action` once the microtask queue is empty. */
export type AfterMicrotasks = (action: () => void) => void

type Renewals = Pick<RenewalScheduler, 'isBehind' | 'catchUp'>

class QueuedStart implements ListNode<QueuedStart> {
  readonly resume: () => void
  unsubscribe: (() => void) | undefined
  list: object | undefined
  previous: QueuedStart | undefined
  next: QueuedStart | undefined

  constructor(resume: () => void) {
    this.resume = resume
  }
}

/**
 * Starts user work one call at a time. Grants arrive in batches: without the gate their callbacks
 * would run back to back, with no renewal or release in between.
 */
export class StartGate {
  /** Calls whose work has not started, including waiters. */
  expected = 0
  /** How many calls have started their work. */
  started = 0
  readonly #clock: Clock
  readonly #scheduler: Renewals
  readonly #afterMicrotasks: AfterMicrotasks
  readonly #queue = new LinkedList<QueuedStart>()
  #isOccupied = false
  #blockedAtYield: number

  constructor(clock: Clock, scheduler: Renewals, afterMicrotasks: AfterMicrotasks) {
    this.#clock = clock
    this.#scheduler = scheduler
    this.#afterMicrotasks = afterMicrotasks
    this.#blockedAtYield = blockedTotal(clock)
  }

  /** Whether timers or renewals have to run before more work starts. */
  isBehind(now: number): boolean {
    return this.#scheduler.isBehind(now) || this.#mustYield(now)
  }

  /**
   * Enters at once, or returns a promise to await first, which rejects with the signal's reason.
   * A caller that has entered must `leave`.
   */
  enter(signal: AbortSignal | undefined): Promise<void> | undefined {
    if (this.#isOccupied) return this.#enqueue(signal)
    this.#isOccupied = true
    return undefined
  }

  #enqueue(signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted()
      const start = new QueuedStart(resolve)
      if (signal !== undefined) start.unsubscribe = this.#cancelOnAbort(start, signal, reject)
      this.#queue.add(start)
    })
  }

  #cancelOnAbort(start: QueuedStart, signal: AbortSignal, reject: (e: Error) => void): () => void {
    return onAbort(signal, () => {
      this.#queue.delete(start)
      reject(signal.reason as Error)
    })
  }

  /**
   * Admits the next call once the microtask queue is empty. By then the code that awaits this call
   * has run, through any number of async functions, and the next call sees how long it blocked.
   */
  leave(): void {
    if (this.expected > 1 || this.#queue.size > 0) this.#afterMicrotasks(this.#admitNext)
    else this.#isOccupied = false
  }

  /** Lets timers and renewals run. Call it once per `enter`, or a busy process would starve. */
  async catchUp(): Promise<void> {
    if (this.#mustYield(this.#clock.now())) await sleep(this.#clock, 0)
    await this.#scheduler.catchUp()
    this.#blockedAtYield = blockedTotal(this.#clock)
  }

  readonly #admitNext = (): void => {
    const { first } = this.#queue
    this.#isOccupied = first !== undefined
    if (first === undefined) return
    this.#queue.delete(first)
    first.unsubscribe?.()
    first.resume()
  }

  #mustYield(now: number): boolean {
    return blockedTotal(this.#clock, now) - this.#blockedAtYield >= YIELD_AFTER_MS
  }
}
