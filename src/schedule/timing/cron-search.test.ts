// @module-tag isolated
import { CronDate, CronPattern } from 'croner'
import * as fc from 'fast-check'
import { beforeEach, expect, it } from 'vitest'
import { crons } from '../../../test/support/jobs/cron-grammar.ts'
import { seed } from '../../../test/support/random.ts'
import { parseFields } from './cron-parser.ts'
import { fieldsOf } from './cron-pattern.ts'
import { findAmbiguities } from './dialects.ts'
import { cronTicks, previousTick, ticksOf } from './ticks.ts'

/** A step is one date calculation. A zone lookup costs as much as 50. */
const MAX_STEPS = 200_000

let steps = 0

/** Throwing ends a search that would run for minutes. A spy would keep every call. */
function count(owner: object, method: string, cost: number): void {
  const original = Reflect.get(owner, method)
  Reflect.set(owner, method, function (this: unknown, ...args: unknown[]): unknown {
    steps += cost
    if (steps > MAX_STEPS) throw new Error('Too many steps.')
    return Reflect.apply(original, this, args)
  })
}

count(Date, 'UTC', 1)
count(Date.prototype, 'setUTCFullYear', 1)
count(Intl.DateTimeFormat.prototype, 'formatToParts', 50)

beforeEach(() => {
  steps = 0
})

function bounded<T>(work: () => T): T {
  steps = 0
  const result = work()
  expect(steps).toBeLessThanOrEqual(MAX_STEPS)
  return result
}

/** A zone, one of its transitions, and the hours and dates that such transitions affect. */
const transitions = fc.constantFrom(
  ['Europe/Berlin', '2027-03-28T01:00Z', '2 * 3 SUNL'],
  ['Europe/Berlin', '2027-10-31T01:00Z', '2 * 10 SUNL'],
  ['America/New_York', '2027-03-14T07:00Z', '2 * 3 SUN#2'],
  ['America/Nuuk', '2027-03-28T01:00Z', '23 24-30 3 +SAT'],
  ['America/Santiago', '2027-04-04T03:00Z', '23 * 4 SAT#1'],
  ['Antarctica/Troll', '2027-10-31T01:00Z', '1-2 * 10 SUNL'],
  ['Australia/Lord_Howe', '2027-10-02T15:30Z', '2 * 10 SUN#1'],
  ['Pacific/Apia', '2011-12-30T10:00Z', '* 30 12 *'],
)
const times = fc.integer({ min: 0, max: 200 * 365 * 24 }).map((hours) => hours * 3_600_001)
const anywhere = fc.record({
  cron: crons,
  timezone: fc.constantFrom('UTC', 'BST', 'XYZ', ...Intl.supportedValuesOf('timeZone')),
  time: times,
})
const atTransition = fc
  .tuple(
    transitions,
    fc.constantFrom('* *', '0-59 0-59', '* 0-29', '0 15'),
    fc.constantFrom('*', '1-9999'),
    fc.integer({ min: -7_200_000, max: 7_200_000 }),
  )
  .map(([[timezone, at, dates], minutes, years, shiftMs]) => ({
    cron: `${minutes} ${dates} ${years}`,
    timezone,
    time: Date.parse(at) + shiftMs,
  }))

it.each([
  ['any timing', anywhere, 500],
  ['a timing in a skipped or repeated hour', atTransition, 60],
])('checks and evaluates %s in a bounded number of steps', async (_, cases, numRuns) => {
  const property = fc.property(cases, ({ cron, timezone, time }) => {
    bounded(() => findAmbiguities(cron, timezone))
    const ticks = bounded(() => ticksOf({ cron, timezone }))
    if (ticks === undefined) return
    const next = bounded(() => ticks.after(time))
    const previous = bounded(() => previousTick(ticks, time))
    expect(next).toBeGreaterThan(time)
    expect(bounded(() => ticks.after(previous ?? 0))).toBe(next)
  })
  await fc.assert(property, { seed: seed(import.meta.url), numRuns, endOnFailure: true })
})

it('finds the same ticks as croner in UTC', async () => {
  const property = fc.property(crons, times, (cron, time) => {
    const ticks = bounded(() => ticksOf({ cron, timezone: 'UTC' }))
    if (ticks === undefined || !('cron' in ticks.timing)) return
    const fields = fieldsOf(ticks.timing.cron)
    const [years = '*'] = fields.splice(6)
    // Croner refuses a step from the year 0, or beyond 9999.
    if (/\b0+\/|\d{5}/.test(years)) return
    const tick = ticks.after(time)
    // Croner's own search has no limit.
    steps = Number.NEGATIVE_INFINITY
    const { year, starYear } = new CronPattern(`* * * * * * ${years}`, 'UTC', {
      sloppyRanges: true,
    })
    const pattern = Object.assign(parseFields(fields), { year, starYear })
    const found = new CronDate(new Date(time), 0).increment(pattern, {}, false)
    expect(tick).toBe(found?.getTime() ?? Number.POSITIVE_INFINITY)
  })
  await fc.assert(property, { seed: seed(import.meta.url), numRuns: 500 })
})

it.each([
  ['* 2 * 3 SUNL', 'Europe/Berlin', '2027-01-01', undefined],
  ['* 2 24-30 3 +SUN', 'Europe/Berlin', '2025-01-01', '2030-03-24T01:00Z'],
  ['0 * 2 24-30 3 +SUN 2025-2029,9230', 'Europe/Berlin', '2025-01-01', '9230-03-24T01:00Z'],
  ['* 2 * 4 SUN#1', 'America/New_York', '1987-01-01', '2007-04-01T06:00Z'],
  ['*/20 2 * * *', 'Europe/Berlin', '2027-10-31T00:40Z', '2027-10-31T01:00Z'],
  ['0-59 2 * * *', 'Europe/Berlin', '2027-10-31T00:59:59Z', '2027-11-01T01:00Z'],
  ['* * * * * *', 'Pacific/Apia', '2011-12-30T09:59:59Z', '2011-12-30T10:00Z'],
  ['0 30 23 27 3 * 2027', 'America/Nuuk', '2027-01-01', '2027-03-28T01:00Z'],
  ['0 0 29 2 +MON', 'UTC', '2073-01-01', '2112-02-29'],
  ['0 0 32/1 * MON', 'UTC', '2027-01-01', '2027-01-04'],
  ['0 0 1W 5 *', 'UTC', '2027-01-01', '2027-05-03'],
  ['0 0 31W 1 *', 'UTC', '2027-01-01', '2027-01-29'],
  ['@daily', 'Europe/Berlin', '+275760-09-13', undefined],
])('finds the tick of %s in %s after %s', (cron, timezone, from, expected) => {
  const tick = cronTicks(cron, timezone).after(Date.parse(from))
  expect(tick).toBe(expected ? Date.parse(expected) : Number.POSITIVE_INFINITY)
})

it('accepts an expression of 1 KiB, and refuses a longer one before any search', () => {
  const cron = `0 0 9 * * * ${'1-9999,'.repeat(144)}2027`
  expect(() => cronTicks(`${cron} `, 'UTC')).toThrow('cron must be at most 1024 bytes')
  expect(steps).toBe(0)
  expect(cronTicks(cron, 'UTC').after(0)).toBe(9 * 3_600_000)
})
