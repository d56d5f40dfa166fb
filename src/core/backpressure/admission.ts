import type { Engine } from '../contract/engine.ts'
import { OverloadError } from '../contract/errors.ts'
import { Backlog, type BacklogCall, type BacklogSettings, type BacklogSlot } from './backlog.ts'
import type { LimiterSettings } from './request-limiter.ts'

/** How many waiting calls, over all locks, go straight to the engine before backlogs are used. */
export const MAX_DIRECT_CALLS = 1000

/** The default `maxPendingCalls` needs about 660 MB, which a smaller heap cannot spare. */
const MIN_HEAP_FOR_DEFAULT = 768 * 2 ** 20

/** A call takes 2.7 to 3.3 KB. The rest is for the application. */
const HEAP_PER_CALL = 4096

interface AdmissionSettings extends LimiterSettings {
  readonly engine: Engine
  readonly maxPendingCalls: number
  readonly heapLimit?: (() => number) | undefined
}

/** Decides whether a call for a lock goes to the engine, waits in a backlog or is refused. */
export class Admission {
  readonly #settings: AdmissionSettings
  readonly #backlogSettings: BacklogSettings
  readonly #backlogs = new Map<string, Backlog>()
  /** Set by the first burst, because reading the heap limit loads a module. */
  #limit: number | undefined
  #direct = 0
  #pending = 0
  /** Counted separately, so that a full queue cannot fail the work that would drain it. */
  #pendingNested = 0

  constructor(settings: AdmissionSettings) {
    this.#settings = settings
    this.#backlogSettings = {
      ...settings,
      onEmpty: (lock) => void this.#backlogs.delete(lock),
    }
  }

  /** Counts a call until `onCallEnd`, and returns the error to fail it with if it is one too many. */
  onCallStart(lock: string, isNested: boolean): OverloadError | undefined {
    const { engine, maxPendingCalls } = this.#settings
    const count = isNested ? ++this.#pendingNested : ++this.#pending
    if (count > MAX_DIRECT_CALLS) this.#limit ??= this.#limitForHeap()
    const limit = this.#limit ?? maxPendingCalls
    if (count <= limit) return undefined
    const problem =
      `${limit} calls of this process are already waiting for locks; start fewer at once, or ` +
      (limit < maxPendingCalls
        ? 'raise the heap limit (--max-old-space-size), which keeps maxPendingCalls this low'
        : 'raise maxPendingCalls')
    return new OverloadError(engine.name, lock, problem)
  }

  onCallEnd(isNested: boolean): void {
    if (isNested) this.#pendingNested -= 1
    else this.#pending -= 1
  }

  /** Registers a waiting call until `leave`. Without a slot, it claims immediately. */
  enter(call: BacklogCall, now: number): BacklogSlot | undefined {
    const hasRoom = this.#direct < MAX_DIRECT_CALLS
    const { name } = call.entry
    let backlog = this.#backlogs.size === 0 ? undefined : this.#backlogs.get(name)
    if (!hasRoom) backlog ??= this.#createBacklog(name, now)
    if (backlog === undefined) this.#direct += 1
    return backlog?.add(call, now)
  }

  leave(slot: BacklogSlot | undefined): void {
    if (slot === undefined) this.#direct -= 1
    else slot.backlog.delete(slot)
  }

  #limitForHeap(): number {
    const { maxPendingCalls, heapLimit } = this.#settings
    const bytes = heapLimit?.() ?? Number.POSITIVE_INFINITY
    return bytes < MIN_HEAP_FOR_DEFAULT ? Math.floor(bytes / HEAP_PER_CALL) : maxPendingCalls
  }

  #createBacklog(name: string, now: number): Backlog | undefined {
    const { engine } = this.#settings
    // A deferred call would lose its position in the queue.
    if (engine.guarantees.fifo && engine.currentTicket === undefined) return undefined
    const backlog = new Backlog(name, this.#backlogSettings, now)
    this.#backlogs.set(name, backlog)
    return backlog
  }
}
