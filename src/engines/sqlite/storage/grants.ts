import { encode } from './schema.ts'
import type { SessionContext } from './transaction.ts'

export interface Grant {
  readonly identity: string
  readonly fence: number
  readonly ttlMs: number
}

/** This engine's leases on one lock. */
export interface Grants {
  /** `Clock.now()` from before the read. */
  readonly sentAt: number
  readonly grants: readonly Grant[]
  /** Whether an entry or cooldown may have expired without being removed yet. */
  readonly hasExpiredEntry: boolean
}

type GrantRow = readonly [number, number, number, number, string, number, number, number]

/** Reads without taking the write lock. SQLite's errors propagate. */
export function readGrants(context: SessionContext, name: string, sentAt: number): Grants {
  const { sql, processId, meta } = context
  const encoded = encode(name)
  const id = context.lockIds.get(name)
  const row =
    (id === undefined ? undefined : sql.grantStateById.get(id, encoded)) ??
    sql.grantState.get(encoded)
  if (row === undefined) return { sentAt, grants: [], hasExpiredEntry: false }
  const [lock, capacity, fence, era, identity, owner, expiresUs, nextExpiryUs] = row as GrantRow
  const remainingMs = (us: number): number => meta.leftUs(us, era) / 1000
  const hasExpiredEntry = remainingMs(nextExpiryUs) <= 0
  if (capacity === 1) {
    const isOwn = identity !== '' && owner === processId
    return {
      sentAt,
      grants: isOwn ? [{ identity, fence, ttlMs: remainingMs(expiresUs) }] : [],
      hasExpiredEntry,
    }
  }
  const holders = sql.holders.all(lock)
  const grants = holders
    .filter((holder) => holder['process'] === processId)
    .map((holder) => ({
      identity: holder['identity'] as string,
      fence: holder['fence'] as number,
      ttlMs: remainingMs(holder['ends_us'] as number),
    }))
  return { sentAt, grants, hasExpiredEntry }
}

/** The identity of the lock's first waiter, if it belongs to this engine. */
export function readFirstLocalWaiter(
  { sql, processId }: SessionContext,
  name: string,
): string | undefined {
  const row = sql.firstWaiterByName.get(encode(name))
  return row?.['process'] === processId ? (row['identity'] as string) : undefined
}
