import type { Clock } from '../../core/contract/clock.ts'
import type {
  Claim,
  Engine,
  EntryStatus,
  Guarantees,
  ListQuery,
  LockPage,
  LockState,
  NodeList,
  NodeRegistration,
  QueueEntry,
  ReleaseOptions,
} from '../../core/contract/engine.ts'
import { closedError, ShapeError } from '../../core/contract/errors.ts'
import { ProcessRef } from '../../system/process-ref.ts'
import { Mailboxes } from '../shared/mailboxes.ts'
import type { LineNotice, Spot } from './queue.ts'
import { MemoryStore, type WaitingProcess } from './store.ts'

/** What a memory engine is made of. */
export interface MemoryOptions {
  /** Clock of this process: deadlines are moments of it. Default: the store's. */
  readonly clock?: Clock | undefined
  /** Engines with the same store see the same locks. Default: a store of its own. */
  readonly store?: MemoryStore | undefined
}

const GUARANTEES: Guarantees = {
  fence: true,
  fifo: true,
  push: true,
  shared: false,
  kinds: ['mutex', 'semaphore', 'read-write', 'election'],
}

/** The weighted line in this process: for tests, for single processes, and as the definition. */
export class MemoryEngine implements Engine {
  readonly name = 'memory'
  readonly guarantees: Guarantees = GUARANTEES
  readonly #store: MemoryStore
  /** Core goes by it too: another copy of Holdfast may have made the store, with its own clock. */
  readonly clock: Clock
  readonly #left: () => void
  readonly #mailboxes = new Mailboxes((waits) => this.#attend(waits))
  readonly #listener: WaitingProcess & { closed: boolean }
  /** Keeps the process alive while a call waits: else it would end without an answer. */
  readonly #processRef = new ProcessRef()

  /** `left` is called once, when the engine is closed. */
  constructor(options: MemoryOptions = {}, left: () => void = () => undefined) {
    this.#left = left
    this.#store = options.store ?? new MemoryStore(options.clock ? { clock: options.clock } : {})
    this.clock = options.clock ?? this.#store.clock
    this.#listener = { closed: false, tell: (news) => this.#receive(news) }
  }

  async acquire(claim: Claim): Promise<EntryStatus> {
    this.#assertOpen(claim.name)
    const sentAt = this.clock.now()
    const spot = this.#store.take(claim, this.#listener)
    if (spot.state === 'misfit') throw new ShapeError(claim.name, claim.shape, spot.shape)
    return this.#standing(claim, spot, sentAt)
  }

  async wait(place: QueueEntry, signal: AbortSignal): Promise<EntryStatus> {
    this.#assertOpen(place.name)
    return await this.#mailboxes.next(place, signal)
  }

  async renew(places: readonly QueueEntry[]): Promise<readonly EntryStatus[]> {
    this.#assertOpen()
    return places.map((place) => {
      const sentAt = this.clock.now()
      return this.#standing(place, this.#store.renew(place, this.#listener), sentAt)
    })
  }

  async release(place: QueueEntry, options: ReleaseOptions = {}): Promise<boolean> {
    this.#assertOpen(place.name)
    const released = this.#store.release(place, options.force)
    this.#mailboxes.left(place)
    return released
  }

  async inspect(name: string): Promise<LockState | null> {
    this.#assertOpen(name)
    return this.#store.inspect(name)
  }

  async list(query: ListQuery): Promise<LockPage> {
    this.#assertOpen()
    return this.#store.list(query)
  }

  fenceMicros(): number {
    return this.#store.nowMicros()
  }

  async origin(): Promise<string> {
    return this.#store.origin
  }

  async enlist(entry: NodeList): Promise<NodeRegistration> {
    this.#assertOpen()
    return this.#store.nodeLists.enlist(entry)
  }

  async close(): Promise<void> {
    if (this.#listener.closed) return
    this.#left()
    this.#listener.closed = true
    this.#mailboxes.close()
  }

  #assertOpen(lock?: string): void {
    if (this.#listener.closed) throw closedError(lock)
  }

  #attend(waits: number): void {
    if (waits > 0) this.#processRef.set(true)
    else this.#processRef.clear()
  }

  #standing(place: QueueEntry, spot: Spot, sentAt: number): EntryStatus {
    if (spot.state === 'waiting') {
      this.#mailboxes.waiting(place)
      return spot
    }
    if (spot.state === 'absent') {
      this.#mailboxes.settled(place)
      return spot
    }
    const { state, fence, ttlMs } = spot
    const held = { state, fence, deadline: sentAt + ttlMs }
    this.#mailboxes.settled(place, held)
    return held
  }

  #receive({ place, grant }: LineNotice): void {
    // The message arrives within the grant itself, so that this is the moment of the grant.
    const now = this.clock.now()
    const held =
      grant && ({ state: 'held', fence: grant.fence, deadline: now + grant.ttlMs } as const)
    this.#mailboxes.notify(place, held ?? undefined)
  }
}
