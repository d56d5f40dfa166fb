import type { Claim, QueueEntry } from '../../../core/contract/engine.ts'
import { encode } from '../storage/schema.ts'
import type { Transaction } from '../storage/transaction.ts'
import { storedAbout } from './inspection.ts'
import type { Spot } from './queue-status.ts'

/*
 * What the line (line.ts) does with a lock of one permit that nobody else wants, in one statement
 * that is a transaction by itself. Others are kept out for half as long. Where anything else is to
 * be done, the statement changes nothing, and the answer is undefined.
 * test/engines/model/sqlite.test.ts
 * compares both with the memory engine.
 */

/** Takes a free lock of which this process was the last holder. */
export function quickAcquire(tx: Transaction, claim: Claim): Spot | undefined {
  const { name, shape, identity, ttlMs, ticket, fence } = claim
  const id = tx.calm.get(name)
  if (id === undefined || shape.capacity !== 1) return undefined
  if (ticket !== undefined || fence !== undefined) return undefined
  const { nowUs, wallMicros, wallMs } = tx
  const leftUs = ttlMs * 1000
  const row = tx.sql.quickTake.get(
    wallMicros,
    wallMicros,
    nowUs + leftUs,
    wallMs,
    identity,
    tx.process,
    nowUs + leftUs,
    nowUs,
    claim.minHoldMs * 1000,
    claim.lockDelayMs * 1000,
    storedAbout(claim),
    id,
    encode(name),
    shape.kind,
    tx.era,
  )
  if (row !== undefined) return { state: 'held', fence: row[0] as number, leftUs }
  tx.calm.delete(name)
  return undefined
}

/** Leaves a lock for which nobody waits. */
export function quickRelease(tx: Transaction, place: QueueEntry): true | undefined {
  const { name, identity } = place
  const id = tx.calm.get(name)
  if (id === undefined || place.minHoldMs > 0) return undefined
  const row = tx.sql.quickLeave.get(tx.wallMs, id, encode(name), identity, tx.nowUs, tx.era)
  if (row !== undefined) return true
  tx.calm.delete(name)
  return undefined
}
