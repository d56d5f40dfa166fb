import { checkable } from '../../core/contract/checkable.ts'
import type { ListQuery, LockPage, RecordKind, Records } from '../../core/contract/engine.ts'
import type { MemoryStore } from './store.ts'

/** The tables are attached to the store, which an earlier copy of the package may have created. */
const TABLES: unique symbol = Symbol.for('holdfast.memory.records.1')

interface StoredRecord {
  readonly value: string
  readonly identity: string
  readonly sequence: number
  readonly expiresAt: number
}

/** The records of one kind, by name. */
export class RecordTable {
  readonly #records = new Map<string, StoredRecord>()
  #sweepCursor: Iterator<string> = this.#records.keys()

  /** Includes expired records that have not been swept yet. */
  get size(): number {
    return this.#records.size
  }

  get(name: string, nowMs: number): StoredRecord | undefined {
    const record = this.#records.get(name)
    if (record === undefined || record.expiresAt > nowMs) return record
    this.#records.delete(name)
    return undefined
  }

  /** Also checks two other records, so that expired ones cannot accumulate. */
  set(name: string, record: StoredRecord, nowMs: number): void {
    this.#records.set(name, record)
    for (let step = 0; step < 2; step++) {
      const next = this.#sweepCursor.next()
      if (next.done === true) this.#sweepCursor = this.#records.keys()
      else this.get(next.value, nowMs)
    }
  }

  list({ prefix, cursor = '', limit }: ListQuery, nowMs: number): LockPage {
    const names = [...this.#records.keys()]
      .filter((name) => name > cursor && name.startsWith(prefix) && this.get(name, nowMs))
      .sort()
    if (names.length <= limit) return { names }
    return { names: names.slice(0, limit), cursor: names[limit - 1] as string }
  }
}

function tablesOf(store: MemoryStore): Record<RecordKind, RecordTable> {
  const owner = store as { [TABLES]?: Record<RecordKind, RecordTable> }
  owner[TABLES] ??= { result: new RecordTable(), job: new RecordTable() }
  return owner[TABLES]
}

export function hasResult(store: MemoryStore, name: string): boolean {
  return tablesOf(store).result.get(name, store.clock.now()) !== undefined
}

/** The records of a store: the specification that the other engines are tested against. */
export function memoryRecords(store: MemoryStore, assertOpen: (name?: string) => void): Records {
  const tables = tablesOf(store)
  const write: Records['write'] = async ({ name, identity }, { kind, value, keepMs, sequence }) => {
    assertOpen(name)
    const nowMs = store.clock.now()
    const stored = tables[kind].get(name, nowMs)
    if (stored?.identity === identity && stored.sequence >= sequence) return true
    const lock = store.inspect(name)
    if (lock?.kind !== 'mutex' || lock.holders[0]?.identity !== identity) return false
    tables[kind].set(name, { value, identity, sequence, expiresAt: nowMs + keepMs }, nowMs)
    return true
  }
  return {
    async read(kind, name) {
      assertOpen(name)
      const value = tables[kind].get(name, store.clock.now())?.value ?? null
      return checkable(
        { value, nowMs: Math.floor(store.wallMs?.() ?? store.nowMicros() / 1000) },
        write,
      )
    },

    write,

    async list(kind, query) {
      assertOpen()
      return tables[kind].list(query, store.clock.now())
    },
  }
}
