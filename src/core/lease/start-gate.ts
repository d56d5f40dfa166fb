import { type Clock, sleep } from '../contract/clock.ts'
import { blockedTotal } from '../timing/timeout.ts'
import { onAbort } from '../util/abort.ts'
import { LinkedList, type ListNode } from '../util/linked-list.ts'
import type { Scheduler } from './scheduler.ts'

/** After this much blocking, the event loop gets a turn before more work starts. */
const YIELD_AFTER_MS = 100

/** Microtasks until a caller resumes, if it awaits the call directly. */
export const DIRECT_TICKS = 2

/** The same for a call that reaches its caller through several async functions. */
export const WRAPPED_TICKS = 8

const RESOLVED: Promise<void> = Promise.resolve()

interface QueuedStart extends ListNode<QueuedStart> {
  readonly wake: () => void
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
  readonly #scheduler: Scheduler
  readonly #queue = new LinkedList<QueuedStart>()
  #isOccupied = false
  #ticksLeft = 0
  #mayLinger = false
  #blockedAtYield: number

  constructor(clock: Clock, scheduler: Scheduler) {
    this.#clock = clock
    this.#scheduler = scheduler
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
      const wake = (): void => {
        unsubscribe?.()
        resolve()
      }
      const entry: QueuedStart = { wake, list: undefined, previous: undefined, next: undefined }
      const unsubscribe =
        signal &&
        onAbort(signal, () => {
          this.#queue.delete(entry)
          reject(signal.reason as Error)
        })
      this.#queue.add(entry)
    })
  }

  /**
   * Admits the next call after `ticks` microtasks. By then the code that awaits this call has run,
   * and the next call sees how long it blocked.
   */
  leave(ticks: number): void {
    this.#ticksLeft = this.expected > 1 || this.#queue.size > 0 ? ticks : 0
    this.#mayLinger = true
    this.#tick()
  }

  /** Restarts the countdown to the next admission, for work whose result takes more microtasks. */
  linger(ticks: number): void {
    if (this.#mayLinger) this.#ticksLeft = ticks
    // Once only, or a loop of reentrant calls would keep every other call out.
    this.#mayLinger = false
  }

  readonly #tick = (): void => {
    // Waking a queued call takes a microtask itself.
    if (this.#ticksLeft-- > Math.min(1, this.#queue.size)) void RESOLVED.then(this.#tick)
    else this.#wakeFirst()
  }

  /** Lets timers and renewals run. Call it once per `enter`, or a busy process would starve. */
  async catchUp(): Promise<void> {
    if (this.#mustYield(this.#clock.now())) await sleep(this.#clock, 0)
    await this.#scheduler.catchUp()
    this.#blockedAtYield = blockedTotal(this.#clock)
  }

  #wakeFirst(): void {
    const { first } = this.#queue
    this.#isOccupied = first !== undefined
    if (first === undefined) return
    this.#queue.delete(first)
    first.wake()
  }

  #mustYield(now: number): boolean {
    return blockedTotal(this.#clock, now) - this.#blockedAtYield >= YIELD_AFTER_MS
  }
}
