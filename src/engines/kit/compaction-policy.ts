/** When to compact a log. A wrong choice costs calls and bytes, but changes no lock's state. */
import type { LogView } from './log-view.ts'
import type { LogEntry } from './store.ts'

/** Compact before the lock's next request, beside it, or after `SOON_MS`. */
export type Urgency = 'first' | 'now' | 'soon'

/** Longer than the interval at which waiters poll a queue that moves. */
export const SOON_MS = 150
/** A compaction is a call too, so a small lock pays for one in this many appends. */
const MIN_ENTRIES = 8
/** Entries of this share of the state pay for a snapshot, which then adds a constant factor. */
const SHARE_OF_STATE = 1 / 8
/** MySQL writes all entries to its binary log with each append, so they must stay short. */
const LONG_LOG_CHARACTERS = 32_768
/** Keeps a log with the largest records below a store's limit of 16 MB. */
const MAX_LOG_CHARACTERS = 2_500_000
/** About the length of `MIN_ENTRIES` ordinary entries. A shorter write counts as one of those. */
const LARGE_WRITE_CHARACTERS = 2048
/** About 40 queue entries. A smaller snapshot is cheap to write twice, or to read again. */
const LARGE_STATE_CHARACTERS = 8192
/** Far longer than `SOON_MS` and a call, so the process that was due has probably failed. */
const OVERDUE_US = 1_000_000
/** An entry sent during a compaction can become due unnoticed, and a busy log would then grow. */
const RETRY_EVERY_ENTRIES = 4

/** For a store that returns the whole log with each call. */
export function urgencyOfWholeLog({ entries, lock }: LogView): 'now' | undefined {
  const isLong = entries.length >= MIN_ENTRIES || lengthOf(entries) >= LONG_LOG_CHARACTERS
  return isLong || lock.hasDroppedResult ? 'now' : undefined
}

/** For a store that returns only new entries. This process has appended the last entry. */
export function urgencyOf(view: LogView, hasFailed: boolean): Urgency | undefined {
  const { entries, lock } = view
  const last = entries.at(-1) as LogEntry
  const length = lengthOf(entries)
  // A store may rewrite all entries with each append, so records should not stay among them.
  const writes = view.writes.filter(({ request }) => request.length >= LARGE_WRITE_CHARACTERS)
  if (writes.length > 1 || length >= MAX_LOG_CHARACTERS) return 'first'
  const isLong = length - lengthOf(writes) >= Math.max(LONG_LOG_CHARACTERS, lock.size)
  const rewritesRecord = writes.length === 1 && writes[0] !== last && !lock.isFinished
  if (isLong || rewritesRecord || lock.hasDroppedResult) return 'now'

  const due = dueEntry(view)
  if (due === undefined) return undefined
  const isLarge = lock.size >= LARGE_STATE_CHARACTERS
  // Other processes read the entries during the delay, and then do not need the snapshot.
  if (due === last) return isLarge ? 'soon' : 'now'
  // The sender of the due entry should have compacted.
  const isOverdue = Math.abs(last.timeUs - due.timeUs) > OVERDUE_US
  const isRetry = !isLarge && entries.length % RETRY_EVERY_ENTRIES === 0
  return hasFailed || isOverdue || isRetry ? 'now' : undefined
}

/** The entry at which the log pays for a snapshot. Its sender compacts, so that only one does. */
function dueEntry({ entries, lock }: LogView): LogEntry | undefined {
  // Rounding to a power of two lets processes agree, although each sees a slightly different size.
  let remaining = 2 ** Math.ceil(Math.log2(lock.size * SHARE_OF_STATE))
  return entries.find(({ request }, index) => {
    remaining -= request.length
    return remaining <= 0 && index + 1 >= MIN_ENTRIES
  })
}

function lengthOf(entries: readonly LogEntry[]): number {
  return entries.reduce((sum, { request }) => sum + request.length, 0)
}
