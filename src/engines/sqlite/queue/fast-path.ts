import type { Claim, QueueEntry } from '../../../core/contract/engine.ts'
import type { QueueStatus } from '../../shared/queue-status.ts'
import { encode } from '../storage/schema.ts'
import type { Transaction } from '../storage/transaction.ts'
import { encodeOwnerInfo } from './inspection.ts'

/*
 * Acquire and release for an uncontended lock of capacity 1, each as one autocommit statement,
 * which holds SQLite's write lock half as long as a transaction. If a precondition fails, they
 * change nothing and return `undefined`, and the caller falls back to `Queue`.
 * test/engines/model/sqlite.test.ts checks both paths against the memory engine.
 */

/** Acquires a lock that this engine last saw empty. */
export function tryFastAcquire(tx: Transaction, claim: Claim): QueueStatus | undefined {
  const { name, shape, identity, ttlMs, ticket, fence } = claim
  const id = tx.uncontended.get(name)
  if (id === undefined || shape.capacity !== 1) return undefined
  if (ticket !== undefined || fence !== undefined) return undefined
  const { nowUs, wallMicros, wallMs } = tx
  const ttlUs = ttlMs * 1000
  const row = tx.sql.fastAcquire.get(
    wallMicros,
    wallMicros,
    nowUs + ttlUs,
    wallMs,
    identity,
    tx.processId,
    nowUs + ttlUs,
    nowUs,
    claim.minHoldMs * 1000,
    claim.lockDelayMs * 1000,
    encodeOwnerInfo(claim),
    id,
    encode(name),
    shape.kind,
    tx.era,
  )
  if (row !== undefined) return { state: 'held', fence: row[0] as number, ttlMs }
  tx.uncontended.delete(name)
  return undefined
}

/** Releases a lock that has no waiters. */
export function tryFastRelease(tx: Transaction, entry: QueueEntry): true | undefined {
  const { name, identity } = entry
  const id = tx.uncontended.get(name)
  if (id === undefined || entry.minHoldMs > 0) return undefined
  const row = tx.sql.fastRelease.get(tx.wallMs, id, encode(name), identity, tx.nowUs, tx.era)
  if (row !== undefined) return true
  tx.uncontended.delete(name)
  return undefined
}
