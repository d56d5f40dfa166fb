import * as fc from 'fast-check'

function field(min: number, max: number, ...special: string[]): fc.Arbitrary<string> {
  const value = fc.oneof(
    { weight: 8, arbitrary: fc.integer({ min, max }) },
    { weight: 1, arbitrary: fc.constantFrom(0, max, max + 1) },
  )
  const range = fc.tuple(value, value).map((ends) => ends.sort((a, b) => a - b).join('-'))
  const tooLong = value.map((from) => `${from}-${max + 1}`)
  const start = fc.oneof(value, range, tooLong, fc.constantFrom('*', '', max, max + 1))
  const step = fc.tuple(start, fc.oneof(fc.constantFrom(1, 2), value)).map((each) => each.join('/'))
  const item = fc.oneof(value.map(String), range, step, fc.constantFrom('*', ...special))
  const list = fc.array(item, { minLength: 1, maxLength: 3 }).map(String)
  return fc.oneof(fc.constant('*'), fc.constantFrom(...special), item, list)
}

const SPECIAL_DAYS = ['?', 'L', 'LW', '1W', '15W', '30W', '31W', '29', '31', 'L,*', '?,L', '1,LW']
const SPECIAL_WEEKDAYS = ['?', 'SUNL', 'SUN#2', 'MON-FRI', '+SUN', '+MON#5', '+0-6L']
const TRANSLATED_WEEKDAYS = ['SUN-SUN', 'sun-sun/2', 'MON-8/2', '1-8/3L', '7/2', '+7/2#1', '*,MON']

const second = field(0, 59, '0', '0-59')
const minute = field(0, 59, '0', '30', '0-59')
const hour = field(0, 23, '0', '1', '2', '23', '0-23')
const day = field(1, 31, ...SPECIAL_DAYS)
const month = field(1, 12, 'FEB', 'mar', 'OCT', 'JAN-DEC', 'FEB-13/2')
const weekday = field(0, 7, ...SPECIAL_WEEKDAYS, ...TRANSLATED_WEEKDAYS)
const year = field(1960, 9999, '?', '2027', '1-9999', '*/4')

const anyFields = fc
  .tuple(
    fc.constantFrom([1, 6], [0, 6], [0, 7], [1, 7]),
    second,
    minute,
    hour,
    day,
    month,
    weekday,
    year,
  )
  .map(([[from, to], ...fields]) => fields.slice(from, to).join(' '))

/** The first ticks of a frequent timing show little of its dates, so these run once a day. */
const anyDates = fc.tuple(day, month, weekday).map((fields) => `30 2 ${fields.join(' ')}`)

const wellFormed = fc.oneof(anyFields, anyFields, anyDates)

const mistyped = fc
  .tuple(wellFormed, fc.nat(30), fc.constantFrom(...' ,-/*#:@"LW0\n\x1b\x9b\u2028'.split('')))
  .map(([cron, at, typo]) => cron.slice(0, at) + typo + cron.slice(at))

/** Cron expressions, of which about half are invalid. */
export const crons: fc.Arbitrary<string> = fc.oneof(wellFormed, wellFormed, wellFormed, mistyped)
