import { createHash } from 'node:crypto'
import { ReplayedLock } from './replayed-lock.ts'
import type { LockLog, LogEntry, LogPosition } from './store.ts'

/** Enough of a request to identify it. */
const UNIQUE_LENGTH = 40

/** Matches a result of `markOf`. Version 0.2.0 ignores that property, and does not write it. */
const MARK = /^\{"after":"[^"]*"/

/** What one reply showed of a log. It is immutable, so concurrent calls can start from it. */
export interface LogView {
  readonly lock: ReplayedLock
  /** The stored snapshot's mark: `null` without a snapshot, and `undefined` if it has no mark. */
  readonly mark: string | null | undefined
  /** The entries that follow the stored snapshot. */
  readonly entries: readonly LogEntry[]
  /** Those of `entries` that contain a record. */
  readonly writes: readonly LogEntry[]
}

/** Returns `undefined` if a partial `log` does not prove that it continues `known`. */
export function toView(
  name: string,
  log: LockLog | undefined,
  known?: LogView,
  own?: string,
): LogView | undefined {
  const { snapshot = null, entries = [], omittedEntries } = log ?? {}
  const mark = snapshot === null ? null : MARK.exec(snapshot)?.[0]
  if (omittedEntries === undefined) {
    const lock = new ReplayedLock(name, log, own)
    return { lock, mark, entries, writes: lock.writes }
  }
  if (known === undefined || mark === undefined) return undefined
  // The stored snapshot must stand for exactly those known entries that the log no longer has.
  const compacted = known.entries.length - omittedEntries
  if (compacted < 0 || mark !== markOf(known, compacted)) return undefined
  const lock = entries.length === 0 ? known.lock : new ReplayedLock(name, log, own, known.lock)
  const all = [...known.entries.slice(compacted), ...entries]
  const writes = all.filter((one) => known.writes.includes(one) || lock.writes.includes(one))
  return { lock, mark, entries: all, writes }
}

export function positionOf(view: LogView): LogPosition {
  const last = view.entries.at(-1)
  const entry = last && { ...last, request: last.request.slice(0, UNIQUE_LENGTH) }
  return { mark: markOf(view, view.entries.length) as string, entry }
}

/** The snapshot that replaces all entries of the view. */
export function snapshotOf(view: LogView): string {
  return `${positionOf(view).mark},${view.lock.snapshot().slice(1)}`
}

/**
 * The start of a snapshot that replaces `count` entries. It depends on the previous snapshot too,
 * which a store can lose or restore separately.
 */
function markOf({ mark, entries }: LogView, count: number): LogView['mark'] {
  const last = entries[count - 1]
  if (last === undefined) return mark
  const history = `${mark} ${count} ${last.timeUs} ${last.request.slice(0, UNIQUE_LENGTH)}`
  return `{"after":"${createHash('sha256').update(history).digest('base64url').slice(0, 22)}"`
}
