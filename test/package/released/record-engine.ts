import {
  type Claim,
  type Clock,
  closedError,
  type Engine,
  type EntryStatus,
  type Guarantees,
  type ListQuery,
  type LockPage,
  type LockState,
  Mailboxes,
  type QueueEntry,
  type RecordKind,
  type Records,
  type ReleaseOptions,
  type StatusListener,
} from 'holdfast/engine'
import { type Table, TableEngine } from './engine.ts'

interface StoredRecord {
  readonly value: string
  readonly identity: string
  readonly sequence: number
  readonly expiresAt: number
}

/** What the engines of one test share, like a server. */
export class Store {
  readonly table: Table = new Map()
  readonly records: Record<RecordKind, Map<string, StoredRecord>> = {
    result: new Map(),
    job: new Map(),
  }
  readonly listeners = new Set<Mailboxes>()
}

/** Adds records, owned locks and notifications to the table, with `holdfast/engine` of 3bfbf0c. */
export class RecordEngine implements Engine {
  readonly name = 'records'
  readonly guarantees: Guarantees
  readonly #store: Store
  readonly #clock: Clock
  readonly #queue: TableEngine
  readonly #mailboxes = new Mailboxes()

  constructor(store: Store, clock: Clock) {
    this.#store = store
    this.#clock = clock
    this.#queue = new TableEngine(store.table, clock)
    this.guarantees = { ...this.#queue.guarantees, owned: true }
    store.listeners.add(this.#mailboxes)
  }

  readonly records: Records = {
    read: async (kind, name) => ({
      value: this.#record(kind, name)?.value ?? null,
      nowMs: Date.UTC(2030, 0) + Math.floor(this.#clock.now()),
    }),
    write: async ({ name, identity }, { kind, value, keepMs, sequence }) => {
      const stored = this.#record(kind, name)
      if (stored?.identity === identity && stored.sequence >= sequence) return true
      const now = this.#clock.now()
      const holder = this.#store.table.get(name)?.holder
      if (holder?.place.identity !== identity || holder.until <= now) return false
      this.#store.records[kind].set(name, { value, identity, sequence, expiresAt: now + keepMs })
      return true
    },
    list: async (kind, { prefix }) => ({
      names: [...this.#store.records[kind].keys()].filter(
        (name) => name.startsWith(prefix) && this.#record(kind, name),
      ),
    }),
  }

  async acquire(claim: Claim): Promise<EntryStatus> {
    const status = await this.#queue.acquire(claim)
    if (status.state === 'waiting') this.#mailboxes.markWaitingInOrder(claim)
    else this.#mailboxes.markSettled(claim)
    const holder = this.#store.table.get(claim.name)?.holder
    if (status.state === 'held' || !holder || holder.until <= this.#clock.now()) return status
    const { identity, about } = holder.place
    return { ...status, occupant: { identity, about, ours: true } }
  }

  wait(entry: QueueEntry, signal: AbortSignal): Promise<EntryStatus> {
    return this.#mailboxes.wait(entry, signal)
  }

  async renew(entries: readonly QueueEntry[], onStatus?: StatusListener): Promise<EntryStatus[]> {
    const statuses = await this.#queue.renew(entries, onStatus)
    for (const [index, entry] of entries.entries()) {
      if (statuses[index]?.state !== 'waiting') this.#mailboxes.markSettled(entry)
    }
    return statuses
  }

  async release(entry: QueueEntry, options?: ReleaseOptions): Promise<boolean> {
    const existed = await this.#queue.release(entry, options)
    this.#mailboxes.markReleased(entry)
    const next = this.#store.table.get(entry.name)?.holder?.place
    if (next) for (const mailboxes of this.#store.listeners) mailboxes.notify(next)
    return existed
  }

  inspect(name: string): Promise<LockState | null> {
    return this.#queue.inspect(name)
  }

  list(query: ListQuery): Promise<LockPage> {
    return this.#queue.list(query)
  }

  async close(): Promise<void> {
    this.#store.listeners.delete(this.#mailboxes)
    this.#mailboxes.close()
    await this.#queue.close()
  }

  #record(kind: RecordKind, name: string): StoredRecord | undefined {
    if (!this.#store.listeners.has(this.#mailboxes)) throw closedError(name)
    const record = this.#store.records[kind].get(name)
    return record && record.expiresAt > this.#clock.now() ? record : undefined
  }
}
