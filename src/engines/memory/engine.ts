import type { Clock } from '../../core/contract/clock.ts'
import type {
  Claim,
  EngineWithClock,
  EntryStatus,
  Guarantees,
  InspectOptions,
  ListQuery,
  LockPage,
  LockState,
  NodeList,
  NodeRegistration,
  QueueEntry,
  Records,
  ReleaseOptions,
} from '../../core/contract/engine.ts'
import { closedError, ShapeError } from '../../core/contract/errors.ts'
import { ProcessRef } from '../../system/process-ref.ts'
import { Mailboxes } from '../shared/mailboxes.ts'
import type { QueueNotification } from '../shared/queue/queue.ts'
import type { QueueStatus } from '../shared/queue/status.ts'
import { hasResult, memoryRecords } from './records.ts'
import { MemoryStore, type QueueListener } from './store.ts'

/** Options for `memory()`. */
export interface MemoryOptions {
  /** The clock for lease deadlines. Default: the store's clock. */
  readonly clock?: Clock | undefined
  /** Engines with the same store share their locks. Default: a new, private store. */
  readonly store?: MemoryStore | undefined
}

const GUARANTEES: Guarantees = {
  fence: true,
  fifo: true,
  push: true,
  shared: false,
  owned: true,
  kinds: ['mutex', 'semaphore', 'read-write', 'election'],
}

/** Adapts a `MemoryStore` to the `Engine` contract. The locking rules are in `LockQueue`. */
export class MemoryEngine implements EngineWithClock {
  readonly name = 'memory'
  readonly guarantees: Guarantees = GUARANTEES
  readonly records: Records
  readonly #store: MemoryStore
  /** Core uses this clock too, because the store may come from another copy of the package. */
  readonly clock: Clock
  readonly #onClose: () => void
  readonly #mailboxes = new Mailboxes((waits) => this.#updateProcessRef(waits))
  readonly #listener: QueueListener & { closed: boolean }
  /** A pending `wait` has no socket or timer that would keep the process alive. */
  readonly #processRef = new ProcessRef()

  constructor(options: MemoryOptions = {}, onClose: () => void = () => undefined) {
    this.#onClose = onClose
    this.#store = options.store ?? new MemoryStore(options.clock ? { clock: options.clock } : {})
    this.clock = options.clock ?? this.#store.clock
    this.records = memoryRecords(this.#store, (name) => this.#assertOpen(name))
    this.#listener = { closed: false, tell: (notification) => this.#receive(notification) }
  }

  async acquire(claim: Claim): Promise<EntryStatus> {
    this.#assertOpen(claim.name)
    const sentAt = this.clock.now()
    const status = this.#store.take(claim, this.#listener)
    if (status.state === 'misfit') throw new ShapeError(claim.name, claim.shape, status.shape)
    const reply = this.#recordStatus(claim, status, sentAt)
    const isChecked = claim.checksResult && reply.state === 'held'
    return isChecked && !hasResult(this.#store, claim.name)
      ? { ...reply, hasNoResult: true }
      : reply
  }

  async wait(entry: QueueEntry, signal: AbortSignal): Promise<EntryStatus> {
    this.#assertOpen(entry.name)
    return await this.#mailboxes.wait(entry, signal)
  }

  async renew(entries: readonly QueueEntry[]): Promise<readonly EntryStatus[]> {
    this.#assertOpen()
    return entries.map((entry) => {
      const sentAt = this.clock.now()
      return this.#recordStatus(entry, this.#store.renew(entry, this.#listener), sentAt)
    })
  }

  async release(entry: QueueEntry, options: ReleaseOptions = {}): Promise<boolean> {
    this.#assertOpen(entry.name)
    const released = this.#store.release(entry, options.force)
    this.#mailboxes.markReleased(entry)
    return released
  }

  async inspect(name: string, options?: InspectOptions): Promise<LockState | null> {
    this.#assertOpen(name)
    return this.#store.inspect(name, options)
  }

  async list(query: ListQuery): Promise<LockPage> {
    this.#assertOpen()
    return this.#store.list(query)
  }

  currentTicket(): number {
    return this.#store.nowMicros()
  }

  fenceMicros(): number {
    return this.#store.nowMicros()
  }

  async origin(): Promise<string> {
    return this.#store.origin
  }

  async enlist(list: NodeList): Promise<NodeRegistration> {
    this.#assertOpen()
    return this.#store.nodeLists.enlist(list)
  }

  async close(): Promise<void> {
    if (this.#listener.closed) return
    this.#onClose()
    this.#listener.closed = true
    this.#mailboxes.close()
  }

  #assertOpen(lock?: string): void {
    if (this.#listener.closed) throw closedError(lock)
  }

  #updateProcessRef(waits: number): void {
    if (waits > 0) this.#processRef.set(true)
    else this.#processRef.clear()
  }

  /** Updates the entry's mailbox, and converts a lease's remaining TTL to a deadline. */
  #recordStatus(entry: QueueEntry, status: QueueStatus, sentAt: number): EntryStatus {
    if (status.state === 'waiting') {
      this.#mailboxes.markWaitingInOrder(entry)
      return status
    }
    if (status.state === 'absent') {
      this.#mailboxes.markSettled(entry)
      return status
    }
    const { state, fence, ttlMs } = status
    const held = { state, fence, deadline: sentAt + ttlMs }
    this.#mailboxes.markSettled(entry, held)
    return held
  }

  #receive({ place: entry, grant }: QueueNotification): void {
    if (grant === null) return this.#mailboxes.notify(entry)
    // Delivery is synchronous, so the lease starts now.
    const deadline = this.clock.now() + grant.ttlMs
    this.#mailboxes.notify(entry, { state: 'held', fence: grant.fence, deadline })
  }
}
