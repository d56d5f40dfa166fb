import { closedError } from '../../../core/contract/errors.ts'
import { systemClock } from '../../../system/clock.ts'
import { nextTick } from '../../../system/timers.ts'
import { FULL_GUARANTEES } from '../../shared/guarantees.ts'
import type { Reader } from '../../shared/read-only.ts'
import type { SqliteConnection } from '../driver/binding.ts'
import { toEngineError } from '../driver/errors.ts'
import { listRecords, readRecord } from '../records.ts'
import { resolveSettings, type SqliteOptions } from '../settings.ts'
import { RecordTable } from '../storage/record-table.ts'
import { decode, encode } from '../storage/schema.ts'
import { STATEMENTS } from '../storage/statements.ts'
import { lockInspector } from './locks.ts'
import { readSnapshot } from './snapshot.ts'

/** A page blocks the event loop. */
const MAX_PAGE_SIZE = 500

type Work<T = unknown> = (snapshot: {
  readonly db: SqliteConnection
  readonly inspect: ReturnType<typeof lockInspector>
}) => T

/** Reads the file without registering in it. It stays closed between calls. */
export function sqliteReader(options: SqliteOptions): Reader {
  const { binding, path, machine, wallMicros } = resolveSettings(options, systemClock)
  let isMissing = false
  let isClosed = false
  const wallMs = (): number => Math.floor(wallMicros() / 1000)
  let batch: { works: Work[]; results: Promise<unknown[] | undefined> } | undefined

  /** Calls made together share a snapshot, because opening the file costs more than reading. */
  const readBatch = async (works: Work[]): Promise<unknown[] | undefined> => {
    await new Promise<void>((resolve) => nextTick(resolve))
    batch = undefined
    if (isClosed) throw closedError()
    const results = readSnapshot(binding, path, (db) => {
      const snapshot = { db, inspect: lockInspector(db, machine, wallMicros()) }
      return works.map((work) => work(snapshot))
    })
    isMissing = results === undefined
    return results
  }

  const read = async <T>(operation: string, empty: T, work: Work<T>): Promise<T> => {
    const works = batch?.works ?? []
    batch ??= { works, results: readBatch(works) }
    const index = works.push(work) - 1
    try {
      return ((await batch.results)?.[index] as T | undefined) ?? empty
    } catch (error) {
      throw toEngineError({ operation, lock: undefined }, path, error, 'none')
    }
  }

  return {
    name: 'sqlite',
    guarantees: FULL_GUARANTEES,
    get storageLocation() {
      return { address: path, ...(isMissing && { missing: 'there is no such database' }) }
    },
    records: {
      read: (kind, name) =>
        read('read record', { value: null, nowMs: wallMs() }, ({ db }) =>
          readRecord(new RecordTable(db), kind, name, wallMs()),
        ),
      list: (kind, query) =>
        read('list', { names: [] }, ({ db }) =>
          listRecords(new RecordTable(db), kind, query, wallMs()),
        ),
    },
    async whenConnected() {
      // A writer that is opening or closing the file is no reason to fail. Later calls are retried.
      await read('connect', null, () => null).catch((error: { transient?: boolean }) => {
        if (!error.transient) throw error
      })
    },
    inspect: (name, options) => read('inspect', null, ({ inspect }) => inspect(name, options)),
    list: ({ prefix, cursor = '', limit }) =>
      read('list', { names: [] }, ({ db, inspect }) => {
        const size = Math.min(limit, MAX_PAGE_SIZE)
        const rows = db.prepare(STATEMENTS.lockNames).all(cursor, encode(prefix), size)
        const page = rows
          .map((row) => decode(row['name'] as string))
          .filter((name) => name.startsWith(prefix))
        const names = page.filter((name) => inspect(name, { maxWaiters: 0 }) !== null)
        return page.length < size ? { names } : { names, cursor: encode(page.at(-1) as string) }
      }),
    async close() {
      isClosed = true
    },
  }
}
