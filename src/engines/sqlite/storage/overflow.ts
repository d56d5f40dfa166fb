import { MAX_WALL_MICROS } from '../../../system/clock.ts'
import type { SqliteConnection } from '../driver/binding.ts'

const WALL_CLOCK_COLUMNS = [
  ['lock', 'fence'],
  ['lock', 'ticket'],
  ['holder', 'fence'],
  ['waiter', 'ticket'],
  ['rest', 'fence'],
] as const

const REPAIR_SQL = WALL_CLOCK_COLUMNS.map(
  ([table, column]) =>
    `UPDATE ${table} SET ${column} = ${MAX_WALL_MICROS} WHERE ${column} > ${Number.MAX_SAFE_INTEGER}`,
).join('; ')

/**
 * Whether the driver refused to read an integer above `Number.MAX_SAFE_INTEGER`. Early 0.1.0
 * builds write such values if the wall clock is set beyond the year 2255.
 */
export function isOverflow(error: unknown): boolean {
  return (error as { code?: unknown } | null)?.code === 'ERR_OUT_OF_RANGE'
}

/**
 * Resets overflowed values to the latest accepted wall-clock time, from which fencing tokens
 * continue. Otherwise these locks could never be acquired, released or listed again.
 */
export function repairOverflow(connection: SqliteConnection): void {
  connection.exec(REPAIR_SQL)
}
