import type { RecordSnapshot, Records } from './engine.ts'

/**
 * The reply to a read, for an engine that supports `Claim.checksResult`. `write` must be the
 * original function: the property that holds it may have been replaced by a wrapper.
 */
export function checkable(snapshot: RecordSnapshot, write: Records['write']): RecordSnapshot {
  if (snapshot.value !== null) return snapshot
  // Not enumerable, so that the reply can still be cloned and compared.
  return Object.defineProperty(snapshot, 'checkedWrite', { value: write })
}

/** Whether a claim can check the storage that `records` writes to. */
export function isCheckable({ checkedWrite }: RecordSnapshot, records: Records): boolean {
  return checkedWrite !== undefined && checkedWrite === records.write
}

/** Passes on a reply of `inner`, for a wrapper whose `write` stores everything in `inner`. */
export function forwardSnapshot(
  snapshot: RecordSnapshot,
  inner: Records,
  write: Records['write'],
): RecordSnapshot {
  if (!isCheckable(snapshot, inner)) return snapshot
  return checkable({ ...snapshot }, write)
}
