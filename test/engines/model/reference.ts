import type {
  LockState,
  QueueEntry,
  RecordWrite,
  Shape,
} from '../../../src/core/contract/engine.ts'
import { LockQueue, type QueueContext } from '../../../src/engines/memory/queue.ts'
import type { QueueStatus } from '../../../src/engines/shared/queue-status.ts'

/** One acquisition of a history, in the reference and in the engine. */
export interface Actor {
  readonly number: number
  /** Which of the processes it lives in. */
  readonly process: number
  readonly lock: number
  /** The place as the reference knows it; the engine's has the same identity and a longer name. */
  readonly place: QueueEntry
  /** The last ticket that each side gave. */
  tickets: { reference: number; real: number } | undefined
  /** The fence of a grant that was pushed and not heard of yet. */
  pushed: number | undefined
  /** Whether it was released: such an identity is not used again. */
  left: boolean
}

/** What must be equal of a lock as both sides inspect it. */
export interface Picture {
  readonly shape: Shape
  readonly holders: readonly string[]
  readonly waiters: readonly string[]
  readonly waiting: number
}

/** Names of locks are numbers here: each history has names of its own. */
export class Reference {
  readonly actors: Actor[] = []
  readonly #queues = new Map<number, LockQueue>()
  readonly #fences = new Map<number, number>()
  readonly #records = new Map<string, RecordWrite & { actor: Actor; expiresAt: number }>()
  #nowMs = 0
  #micros = 0

  acquire(actor: Actor, wait: boolean, ticket: number | undefined): QueueStatus | Shape {
    const { shape } = actor.place
    let queue = this.#queues.get(actor.lock)
    if (queue !== undefined && queue.kind !== shape.kind) {
      this.#operate(actor.lock, (found, context) => found.advance(context))
      if (!queue.isEmpty) return queue.shape
      queue = undefined
    }
    if (queue === undefined)
      this.#queues.set(actor.lock, new LockQueue(shape.kind, this.#fences.get(actor.lock)))
    const claim = { ...actor.place, wait, ...(ticket === undefined ? {} : { ticket }) }
    const status = this.#operate(actor.lock, (found, context) => found.acquire(claim, context))
    return this.#noted(actor, status ?? { state: 'absent' })
  }

  renew(actor: Actor): QueueStatus {
    const status = this.#operate(actor.lock, (queue, context) => queue.renew(actor.place, context))
    return this.#noted(actor, status ?? { state: 'absent' })
  }

  release(actor: Actor, force: boolean): boolean {
    actor.pushed = undefined
    actor.left = true
    const released = this.#operate(actor.lock, (queue, context) =>
      queue.release(actor.place, context, force),
    )
    return released ?? false
  }

  /** Returns the reply to the write, and the value that a read finds afterwards. */
  writeRecord(actor: Actor, record: RecordWrite): { written: boolean; value: string | null } {
    const key = `${record.kind} ${actor.lock}`
    const found = this.#records.get(key)
    const stored = found && found.expiresAt > this.#nowMs ? found : undefined
    if (stored?.actor === actor && stored.sequence >= record.sequence) {
      return { written: true, value: stored.value }
    }
    const lock = this.inspect(actor.lock)
    if (lock?.shape.kind !== 'mutex' || !lock.holders.includes(`${actor.place.identity} 1`)) {
      return { written: false, value: stored?.value ?? null }
    }
    this.#records.set(key, { ...record, actor, expiresAt: this.#nowMs + record.keepMs })
    return { written: true, value: record.value }
  }

  inspect(lock: number): Picture | null {
    const state = this.#operate(lock, (queue, context) => {
      queue.advance(context)
      return queue.inspect('', context.nowMs)
    })
    return state ? picture(state) : null
  }

  /**
   * Lets time go by without looking at anything. News that nobody heard in time count for nothing.
   */
  advance(ms: number): void {
    this.#nowMs += ms
    for (const actor of this.actors) actor.pushed = undefined
  }

  /** A standing overtakes the news: a client that knows it waits for nothing else. */
  #noted(actor: Actor, status: QueueStatus): QueueStatus {
    actor.pushed = undefined
    return status
  }

  #operate<T>(
    lock: number,
    operation: (queue: LockQueue, context: QueueContext) => T,
  ): T | undefined {
    const queue = this.#queues.get(lock)
    if (queue === undefined) return undefined
    const context = { nowMs: this.#nowMs, nowMicros: ++this.#micros, isReachable: () => true }
    const result = operation(queue, context)
    for (const { place, grant } of queue.drainNotifications()) {
      const actor = this.actors.find((each) => each.place.identity === place.identity)
      if (actor !== undefined) actor.pushed = grant?.fence
    }
    this.#fences.set(lock, queue.lastFence)
    if (queue.isEmpty) this.#queues.delete(lock)
    return result
  }
}

export function picture(state: LockState): Picture {
  return {
    shape: { kind: state.kind, capacity: state.capacity },
    // What stays taken by nobody has no identity and may be shown or not.
    holders: state.holders
      .filter(({ identity }) => identity !== '')
      .map(({ identity, permits }) => `${identity} ${permits}`)
      .sort(),
    waiters: state.waiters.map(({ identity, permits }) => `${identity} ${permits}`),
    waiting: state.waiting,
  }
}
