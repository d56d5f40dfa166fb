import type { RecordSnapshot } from '../../core/contract/engine.ts'

/**
 * The reply to a read, for an engine that supports `Claim.checksResult`. The flag is not enumerable,
 * so that a wrapper that spreads the reply and adds a value from its own store does not inherit it.
 */
export function checkable(snapshot: RecordSnapshot): RecordSnapshot {
  if (snapshot.value !== null) return snapshot
  return Object.defineProperty(snapshot, 'isCheckable', { value: true })
}
