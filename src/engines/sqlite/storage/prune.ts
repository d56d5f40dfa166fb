import type { Statements } from './statements.ts'

/**
 * Removes the locks unused since `cutoffMs` among the `count` that follow `afterId`. Returns the
 * last ID, unless the table ended first.
 */
export function pruneLocks(
  sql: Statements,
  nowUs: number,
  cutoffMs: number,
  afterId: number,
  count: number,
): number | undefined {
  const rows = sql.pruneCandidates.all(afterId, count)
  for (const row of rows) {
    const id = row['id'] as number
    if ((row['used_ms'] as number) >= cutoffMs) continue
    // Renewals need not update `used_ms`, and expired entries may linger, so go by expiry times.
    if ((row['used_until_us'] as number) > nowUs) continue
    sql.dropHolders.run(id)
    sql.dropWaiters.run(id)
    sql.dropCooldowns.all(id)
    // This process's clock may be ahead; without a floor, others could then issue smaller tokens.
    const fence = sql.dropLock.get(id)?.['fence'] ?? 0
    sql.raiseFenceFloor.run(fence)
  }
  return rows[count - 1]?.['id'] as number | undefined
}
