import { LAST_WALL_MICROS } from '../../../system/clock.ts'
import type { SqliteConnection } from '../driver/binding.ts'

/** Columns that are drawn from the calendar clock, in microseconds. */
const DRAWN = [
  ['lock', 'fence'],
  ['lock', 'ticket'],
  ['holder', 'fence'],
  ['waiter', 'ticket'],
  ['rest', 'fence'],
] as const

const MEND = DRAWN.map(
  ([table, column]) =>
    `UPDATE ${table} SET ${column} = ${LAST_WALL_MICROS} WHERE ${column} > ${Number.MAX_SAFE_INTEGER}`,
).join('; ')

/**
 * Whether a number in the file is none that JavaScript holds exactly. Holdfast 0.1.0 writes such
 * ones while its calendar clock is beyond the year 2255, and no binding reads them.
 */
export function isFarNumber(error: unknown): boolean {
  return (error as { code?: unknown } | null)?.code === 'ERR_OUT_OF_RANGE'
}

/**
 * Puts the largest number that a clock is believed in their place, from which fences go on: else
 * nobody could take, release or list these locks any more.
 */
export function mendFarNumbers(connection: SqliteConnection): void {
  connection.exec(MEND)
}
