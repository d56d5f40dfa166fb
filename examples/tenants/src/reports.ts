import type { Holdfast } from 'holdfast'
import { type ScheduleEachHandle, scheduleEach } from 'holdfast/schedule'
import { type Database, reports, tenants } from './db.ts'

/** Every replica calls this, and one of them writes each report. */
export function scheduleReports(
  holdfast: Holdfast,
  db: Database,
  refreshMs = 30_000,
): ScheduleEachHandle {
  const list = () => db.select().from(tenants)
  const options = { list, refreshMs, retries: 2, maxHoldMs: 60_000 }
  return scheduleEach(holdfast, 'report', options, async ({ row, tick }) => {
    // A tick can run twice, as after a crash. The primary key makes that harmless.
    const report = { tenant: row.id, tick, balance: row.balance }
    await db.insert(reports).values(report).onConflictDoNothing()
    console.log(`report for ${row.id} at ${tick.toISOString()}`)
  })
}
