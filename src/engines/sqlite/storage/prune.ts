import type { Statements } from './statements.ts'

/**
 * Samples two locks and removes those unused since `cutoffMs`. Running this for every new lock
 * keeps the table proportional to the locks in use, without a full scan.
 */
export function pruneLocks(
  sql: Statements,
  nowUs: number,
  cutoffMs: number,
  random: () => number,
): void {
  const maxId = (sql.maxLockId.get()?.['id'] as number | null) ?? 0
  for (const row of sql.pruneCandidates.all(Math.floor(random() * maxId))) {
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
}
