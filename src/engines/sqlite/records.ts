import type {
  ListQuery,
  LockPage,
  QueueEntry,
  RecordKind,
  RecordSnapshot,
  Records,
  RecordWrite,
} from '../../core/contract/engine.ts'
import { type Database, WRITE_RECORD } from './connection/database.ts'
import { ReserveExhaustedError } from './driver/errors.ts'
import { LockRow } from './queue/lock-row.ts'
import type { RecordTable } from './storage/record-table.ts'
import { decode, encode } from './storage/schema.ts'
import { freePagesNeeded } from './storage/space-reserve.ts'
import type { Transaction } from './storage/transaction.ts'

/** Records expire by the wall clock, because machine time restarts at each boot. */
export function sqliteRecords(database: Database, usesSqliteClock = false): Records {
  // A process that replaces `Date` must not expire shared records or use up future ticks.
  const now = (tx: Transaction): number =>
    usesSqliteClock ? (tx.records.statement('now').get()?.['ms'] as number) : tx.wallMs
  const run = <T>(operation: string, lock: string | undefined, work: (tx: Transaction) => T) =>
    database.run(operation, lock, work, (result) => result)
  return {
    read: (kind, name) =>
      run('read record', name, (tx) => readRecord(tx.records, kind, name, now(tx))),
    write: (entry, record) =>
      run(WRITE_RECORD, entry.name, (tx) => write(tx, entry, record, now(tx))),
    purge: (entry, kind) => run(WRITE_RECORD, entry.name, (tx) => purge(tx, entry, kind)),
    list: (kind, query) =>
      run('list', undefined, (tx) => listRecords(tx.records, kind, query, now(tx))),
  }
}

export function readRecord(
  records: RecordTable,
  kind: RecordKind,
  name: string,
  wallMs: number,
): RecordSnapshot {
  const row = records.exists ? records.statement('read').get(kind, encode(name), wallMs) : undefined
  return { value: (row?.['value'] as string | undefined) ?? null, nowMs: wallMs }
}

function write(
  tx: Transaction,
  { name, identity }: QueueEntry,
  record: RecordWrite,
  wallMs: number,
): boolean {
  const { records, sql } = tx
  const { exists } = records
  const version = [record.kind, encode(name), identity, record.sequence]
  if (exists && records.statement('isWritten').get(...version, wallMs) !== undefined) return true
  if (!holdsMutex(tx, name, identity)) return false

  if (!exists) records.create()
  records.statement('sweep').run(wallMs)
  const pages = freePagesNeeded(Buffer.byteLength(record.value))
  if ((sql.freePages.get()?.[0] as number) < pages) throw new ReserveExhaustedError(pages)
  records.statement('write').run(...version, wallMs + record.keepMs, record.value)
  return true
}

function purge(tx: Transaction, { name, identity }: QueueEntry, kind: RecordKind): boolean {
  if (!holdsMutex(tx, name, identity)) return false
  if (tx.records.exists) tx.records.statement('purge').run(kind, encode(name))
  return true
}

function holdsMutex(tx: Transaction, name: string, identity: string): boolean {
  const lock = LockRow.find(tx, name)
  const holder = lock?.kind === 'mutex' ? lock.holders.find(identity) : undefined
  return holder !== undefined && holder.expiresUs > tx.nowUs
}

export function listRecords(
  records: RecordTable,
  kind: RecordKind,
  query: ListQuery,
  wallMs: number,
): LockPage {
  if (!records.exists) return { names: [] }
  const prefix = encode(query.prefix)
  const rows = records
    .statement('page')
    .all(kind, query.cursor ?? '', prefix, query.limit)
    .filter((row) => (row['name'] as string).startsWith(prefix))
  const names = rows
    .filter((row) => (row['expires_ms'] as number) > wallMs)
    .map((row) => decode(row['name'] as string))
  return rows.length < query.limit ? { names } : { names, cursor: rows.at(-1)?.['name'] as string }
}
