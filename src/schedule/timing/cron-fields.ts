import { WEEKDAYS } from './weeks.ts'

export interface Field {
  readonly name: string
  readonly values: string
  readonly maxStep: number
  /** The first value, if the field starts again after `maxStep` values. */
  readonly first?: number
  /** The names of the values from `first` on. */
  readonly names?: readonly string[]
}

const MONTHS = 'JAN FEB MAR APR MAY JUN JUL AUG SEP OCT NOV DEC'.split(' ')

/** The fields of a cron expression, with seconds first. */
export const FIELDS: readonly Field[] = [
  { name: 'second', values: '0 to 59', maxStep: 60, first: 0 },
  { name: 'minute', values: '0 to 59', maxStep: 60, first: 0 },
  { name: 'hour', values: '0 to 23', maxStep: 24, first: 0 },
  { name: 'day', values: '1 to 31', maxStep: 31, first: 1 },
  { name: 'month', values: '1 to 12 or JAN to DEC', maxStep: 12, first: 1, names: MONTHS },
  { name: 'weekday', values: '0 to 7 or SUN to SAT', maxStep: 7, first: 0, names: WEEKDAYS },
  { name: 'year', values: '1970 to 9999', maxStep: 10_000 },
]
