import type {
  LockState,
  QueueEntry,
  RecordWrite,
  Shape,
} from '../../../src/core/contract/engine.ts'
import { LockQueue, type QueueContext } from '../../../src/engines/shared/queue/queue.ts'
import type { QueueStatus } from '../../../src/engines/shared/queue/status.ts'

/** One acquisition of a history, in the reference and in the engine. */
export interface Actor {
  readonly number: number
  /** The process that it runs in. */
  readonly process: number
  readonly lock: number
  /** The reference's queue entry. The engine's has the same identity and a longer lock name. */
  readonly entry: QueueEntry
  /** The last ticket that each side returned. */
  tickets: { reference: number; real: number } | undefined
  /** The fencing token of a handoff whose notification has not been received yet. */
  pushed: number | undefined
  /** Whether it was released: such an identity is not used again. */
  left: boolean
}

/** The parts of an inspected lock that must be equal on both sides. */
export interface Snapshot {
  readonly shape: Shape
  readonly holders: readonly string[]
  readonly waiters: readonly string[]
  readonly waiting: number
}

/** Locks are numbered here, because each history uses its own names on the engine. */
export class Reference {
  readonly actors: Actor[] = []
  readonly #queues = new Map<number, LockQueue>()
  readonly #fences = new Map<number, number>()
  readonly #records = new Map<string, RecordWrite & { actor: Actor; expiresAt: number }>()
  #nowMs = 0
  #micros = 0

  acquire(actor: Actor, wait: boolean, ticket: number | undefined): QueueStatus | Shape {
    const { shape } = actor.entry
    let queue = this.#queues.get(actor.lock)
    if (queue !== undefined && queue.kind !== shape.kind) {
      this.#operate(actor.lock, (found, context) => found.advance(context))
      if (!queue.isEmpty) return queue.shape
      queue = undefined
    }
    if (queue === undefined)
      this.#queues.set(actor.lock, new LockQueue(shape.kind, this.#fences.get(actor.lock)))
    const claim = { ...actor.entry, wait, ...(ticket === undefined ? {} : { ticket }) }
    const status = this.#operate(actor.lock, (found, context) => found.acquire(claim, context))
    return this.#noted(actor, status ?? { state: 'absent' })
  }

  renew(actor: Actor): QueueStatus {
    const status = this.#operate(actor.lock, (queue, context) => queue.renew(actor.entry, context))
    return this.#noted(actor, status ?? { state: 'absent' })
  }

  release(actor: Actor, force: boolean): boolean {
    actor.pushed = undefined
    actor.left = true
    const released = this.#operate(actor.lock, (queue, context) =>
      queue.release(actor.entry, context, force),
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
    if (lock?.shape.kind !== 'mutex' || !lock.holders.includes(`${actor.entry.identity} 1`)) {
      return { written: false, value: stored?.value ?? null }
    }
    this.#records.set(key, { ...record, actor, expiresAt: this.#nowMs + record.keepMs })
    return { written: true, value: record.value }
  }

  inspect(lock: number): Snapshot | null {
    const state = this.#operate(lock, (queue, context) => {
      queue.advance(context)
      return queue.inspect('', context.nowMs)
    })
    return state ? snapshotOf(state) : null
  }

  /**
   * Advances time without touching any lock. Undelivered notifications are discarded.
   */
  advance(ms: number): void {
    this.#nowMs += ms
    for (const actor of this.actors) actor.pushed = undefined
  }

  /** A reply supersedes a pending notification, because the client stops waiting for it. */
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
    for (const { place: entry, grant } of queue.drainNotifications()) {
      const actor = this.actors.find((each) => each.entry.identity === entry.identity)
      if (actor !== undefined) actor.pushed = grant?.fence
    }
    this.#fences.set(lock, queue.lastFence)
    if (queue.isEmpty) this.#queues.delete(lock)
    return result
  }
}

export function snapshotOf(state: LockState): Snapshot {
  return {
    shape: { kind: state.kind, capacity: state.capacity },
    // A cooldown has no identity, and engines may omit it.
    holders: state.holders
      .filter(({ identity }) => identity !== '')
      .map(({ identity, permits }) => `${identity} ${permits}`)
      .sort(),
    waiters: state.waiters.map(({ identity, permits }) => `${identity} ${permits}`),
    waiting: state.waiting,
  }
}
