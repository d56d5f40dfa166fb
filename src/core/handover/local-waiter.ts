import type { Caller } from '../acquire/caller.ts'
import type { Occupant, QueueEntry } from '../contract/engine.ts'
import { closedError } from '../contract/errors.ts'
import type { Grant } from '../lease/grant.ts'
import type { Runtime } from '../lease/runtime.ts'
import type { Schedule, Tended } from '../lease/scheduler.ts'
import { blockedTotal } from '../timing/timeout.ts'
import { onAbort } from '../util/abort.ts'
import type { ListNode } from '../util/linked-list.ts'

/** What an heir needs of the handover that it waits at. */
interface Handing {
  /** The heir wants the lock no more. */
  left(heir: Heir, reason: Error): void
  /** Why an heir that waited this long has no lease. */
  overdue(heir: Heir, timeoutMs: number): Error
}

/** A call that waits for its turn inside this process. It has no place in the engine's line. */
export class Heir implements Tended, ListNode<Heir> {
  readonly caller: Caller
  readonly leased = false
  /** The clock's total of blocked time when the call began. */
  readonly blockedAtStart: number
  schedule: Schedule | undefined
  list: object | undefined
  previous: Heir | undefined
  next: Heir | undefined
  readonly #core: Runtime
  readonly #handing: Handing
  /** Stops listening to the caller's signal. */
  readonly #stopListening: (() => void) | undefined

  constructor(core: Runtime, caller: Caller, handing: Handing) {
    const { signal } = caller.request
    this.#core = core
    this.caller = caller
    this.blockedAtStart = blockedTotal(core.clock, caller.startedAt)
    this.#handing = handing
    this.#stopListening = signal && onAbort(signal, () => this.#leave(signal.reason as Error))
    core.scheduler.tend(this)
  }

  get place(): QueueEntry {
    return this.caller.request.place
  }

  get working(): boolean {
    return this.caller.working
  }

  get deadline(): number {
    return this.caller.deadline
  }

  /** Tells listeners how many callers of this process stand in front. */
  waits(ahead: number, occupant: Occupant | undefined): void {
    const { name, identity, shape, permits } = this.place
    const { trace } = this.caller
    if (trace !== undefined) {
      trace.joinedAhead = ahead
      trace.ahead = ahead
      this.#core.traces.waiting(trace)
    }
    const { kind } = shape
    this.#core.events.emit('waiting', { name, identity, kind, permits, ahead, occupant })
  }

  granted(grant: Grant): void {
    this.#stop()
    this.caller.granted(grant)
  }

  fail(reason: Error): void {
    this.#stop()
    this.caller.fail(reason)
  }

  /** Never told: the engine does not know the place. */
  stands(): void {}

  expire(): void {
    this.#leave(this.#handing.overdue(this, this.caller.request.timeoutMs))
  }

  async shutdown(): Promise<void> {
    this.#leave(closedError(this.place.name))
  }

  #leave(reason: Error): void {
    this.fail(reason)
    this.#handing.left(this, reason)
  }

  #stop(): void {
    this.#core.scheduler.stop(this)
    this.#stopListening?.()
  }
}
