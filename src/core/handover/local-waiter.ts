import type { Caller } from '../acquire/caller.ts'
import type { QueueEntry } from '../contract/engine.ts'
import { closedError } from '../contract/errors.ts'
import type { Grant } from '../lease/grant.ts'
import type { Runtime } from '../lease/runtime.ts'
import type { Participant, Schedule } from '../lease/scheduler.ts'
import { blockedTotal } from '../timing/timeout.ts'
import { onAbort } from '../util/abort.ts'
import type { ListNode } from '../util/linked-list.ts'

interface LocalQueue {
  publish(caller: Caller, stallMs: number): QueueEntry | undefined
  remove(waiter: LocalWaiter, reason: Error): void
  timeoutError(waiter: LocalWaiter, timeoutMs: number): Error
}

/** A call that waits for a handover. It has no entry of its own in the engine's queue. */
export class LocalWaiter implements Participant, ListNode<LocalWaiter> {
  readonly caller: Caller
  readonly leased = false
  /** The clock's total of blocked time when the call began. */
  readonly blockedAtStart: number
  schedule: Schedule | undefined
  list: object | undefined
  previous: LocalWaiter | undefined
  next: LocalWaiter | undefined
  readonly #runtime: Runtime
  readonly #queue: LocalQueue
  readonly #removeAbortListener: (() => void) | undefined

  constructor(runtime: Runtime, caller: Caller, queue: LocalQueue) {
    const { signal } = caller.request
    this.#runtime = runtime
    this.caller = caller
    this.blockedAtStart = blockedTotal(runtime.clock, caller.startedAt)
    this.#queue = queue
    this.#removeAbortListener =
      signal && onAbort(signal, () => this.#cancel(signal.reason as Error))
    runtime.scheduler.add(this)
    if (caller.holds === undefined) return
    caller.watch(
      (stallMs) => queue.publish(caller, stallMs),
      (error) => this.#cancel(error),
    )
  }

  get entry(): QueueEntry {
    return this.caller.request.entry
  }

  get inCriticalSection(): boolean {
    return this.caller.inCriticalSection
  }

  get deadline(): number {
    return this.caller.deadline
  }

  onGranted(grant: Grant): void {
    this.#stop()
    this.caller.onGranted(grant)
  }

  fail(reason: Error): void {
    this.#stop()
    this.caller.fail(reason)
  }

  /** Never called, because a local waiter is never polled. */
  onStatus(): void {}

  expire(): void {
    this.#cancel(this.#queue.timeoutError(this, this.caller.request.timeoutMs))
  }

  async shutdown(): Promise<void> {
    this.#cancel(closedError(this.entry.name))
  }

  #cancel(reason: Error): void {
    this.fail(reason)
    this.#queue.remove(this, reason)
  }

  #stop(): void {
    this.#runtime.scheduler.remove(this)
    this.#removeAbortListener?.()
  }
}
