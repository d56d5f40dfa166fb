import { expect, it } from 'vitest'
import { describeSchedule, nextTicks } from './browser/lib/schedule.ts'

it.each([
  ['30 2 * * 1-5', 'At 02:30, Monday through Friday'],
  ['0 30 2 * * ?', 'At 02:30'],
  ['0 0 12 ? * MON', 'At 12:00, only on Monday'],
  ['*/10 * * * * *', 'Every 10 seconds'],
  ['@hourly', 'Every hour'],
  ['0 0 1 * +MON', '0 0 1 * +MON'],
  ['0 0 1 * MON', 'At 00:00, on day 1 of the month, and on Monday'],
])('describes %s', (cron, words) => {
  const schedule = { cron, timezone: 'UTC' }
  expect(describeSchedule({ schedule, manual: false })).toBe(`${words} (UTC)`)
})

it('lists a late tick, then future ones across a change of the clocks', () => {
  const ticks = nextTicks(
    {
      schedule: { cron: '0 9 * * *', timezone: 'Europe/Berlin' },
      nextTick: Date.parse('2027-03-01T08:00Z'),
      checkedAt: Date.parse('2027-03-26T12:00Z'),
    },
    3,
  )
  expect(ticks).toEqual(
    ['03-01T08', '03-27T08', '03-28T07'].map((time) => Date.parse(`2027-${time}:00Z`)),
  )
})
