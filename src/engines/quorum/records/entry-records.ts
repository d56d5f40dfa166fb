import type { Clock } from '../../../core/contract/clock.ts'
import type { Claim, QueueEntry } from '../../../core/contract/engine.ts'
import { onAbort } from '../../../core/util/abort.ts'
import { LinkedList } from '../../../core/util/linked-list.ts'
import { identityTable } from '../../shared/hash-table.ts'
import { EntryRecord, recordKey } from './entry-record.ts'

/** How long the record of an unreleased lease is kept after its deadline. */
const RETENTION_MS = 60_000

/** The records of one engine, by lock name and identity. */
export class EntryRecords {
  readonly #records = identityTable<EntryRecord>()
  /** The same records, least recently checked first. */
  readonly #cleanupOrder = new LinkedList<EntryRecord>()
  /** Deleted records with unconfirmed rollbacks, oldest first. */
  readonly #tombstones = new Map<string, { record: EntryRecord; deletedAt: number }>()
  readonly #creationListeners = new Map<string, Set<() => void>>()
  readonly #clock: Clock

  constructor(clock: Clock) {
    this.#clock = clock
  }

  get(entry: QueueEntry): EntryRecord | undefined {
    return this.#records.get(recordKey(entry))
  }

  getOrCreate(claim: Claim): EntryRecord {
    const existing = this.get(claim)
    if (existing !== undefined) return existing
    this.#evictExpired()
    const record = new EntryRecord(claim)
    // An entry that is acquired again must not be hit by its earlier rollbacks.
    const tombstone = this.#tombstones.get(record.identity)
    if (tombstone !== undefined) record.rotateIdentity(tombstone.record)
    this.#records.set(record)
    this.#cleanupOrder.add(record)
    for (const onCreated of this.#creationListeners.get(record.identity) ?? []) onCreated()
    return record
  }

  /**
   * Resolves when the entry gets a record, or rejects with the signal's reason. A lost entry has no
   * record, and so no queue node to listen to, until it is acquired again.
   */
  async waitForCreation(entry: QueueEntry, signal: AbortSignal): Promise<void> {
    signal.throwIfAborted()
    const key = recordKey(entry)
    const listeners = this.#creationListeners.getOrInsertComputed(key, () => new Set())
    await new Promise<void>((resolve, reject) => {
      const cleanUp = (): void => {
        removeAbortListener()
        listeners.delete(onCreated)
        if (listeners.size === 0) this.#creationListeners.delete(key)
      }
      const onCreated = (): void => {
        cleanUp()
        resolve()
      }
      const removeAbortListener = onAbort(signal, () => {
        cleanUp()
        reject(signal.reason as Error)
      })
      listeners.add(onCreated)
    })
  }

  /** Does nothing if the record was already deleted or replaced. */
  delete(record: EntryRecord | undefined): void {
    if (record === undefined || !this.#cleanupOrder.delete(record)) return
    this.#records.delete(record.identity)
    record.interruptWait()
    if (record.rollbacks.size > 0) this.#addTombstone(record)
  }

  #addTombstone(record: EntryRecord): void {
    const { identity } = record
    const tombstone = { record, deletedAt: this.#clock.now() }
    this.#tombstones.delete(identity)
    this.#tombstones.set(identity, tombstone)
    void Promise.all(record.rollbacks.values()).then((results) => {
      const isCurrent = this.#tombstones.get(identity) === tombstone
      if (isCurrent && results.every(Boolean)) this.#tombstones.delete(identity)
    })
  }

  /** Incremental cleanup of abandoned leases: checks two records for each one added. */
  #evictExpired(): void {
    for (let step = 0; step < 2; step++) {
      const oldest = this.#cleanupOrder.first
      if (oldest === undefined) break
      this.#cleanupOrder.delete(oldest)
      const isExpired =
        oldest.state === 'held' && this.#clock.now() > oldest.deadline + RETENTION_MS
      if (isExpired) this.#records.delete(oldest.identity)
      else this.#cleanupOrder.add(oldest)
    }
    for (const [identity, { record, deletedAt }] of this.#tombstones) {
      if (this.#clock.now() <= deletedAt + record.rollbackWindowMs) break
      this.#tombstones.delete(identity)
    }
  }
}
