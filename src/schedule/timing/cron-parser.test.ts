import { expect, it } from 'vitest'
import { cronTicks, nextTicks } from './ticks.ts'

/** The clocks in Berlin skip an hour on the next day. */
const START = Date.parse('2027-03-27')

const ticksFrom = (cron: string): number[] => nextTicks(cronTicks(cron, 'Europe/Berlin'), START, 40)

it.each([
  ['1-60/20 9 * * *', '1,21,41 9 * * *'],
  ['0 9 1-32/10 feb-13/5 *', '0 9 1,11,21,31 2,7,12 *'],
  ['0 9 * * MON-8/3#2', '0 9 * * MON#2,THU#2,SUN#2'],
  ['30,60/1 2 * * *', '30/30 2 * * *'],
  ['0 9 32/1 * MON', '0 9 * * MON'],
  ['0 9 32/1,L * *', '0 9 L * *'],
  ['0 9 15 * 7/2', '0 9 15 * *'],
  ['0 9 15 * 7/2L,7/2#9', '0 9 15 * *'],
  ['0 9 1-7 * +7/2,WED', '0 9 * * WED#1'],
  ['0 9 * * SUN-SUN', '0 9 * * *'],
  ['0 9 *,5 * MON', '0 9 * * *'],
  ['0 9 32/1,* * MON', '0 9 * * *'],
  ['0 9 L,? * MON', '0 9 * * MON'],
  ['0 9 15 * ?,MON', '0 9 * * *'],
])('reads %s as %s, and keeps its text', (cron, plain) => {
  expect(ticksFrom(cron)).toEqual(ticksFrom(plain))
  expect(cronTicks(cron, 'UTC').timing).toEqual({ cron, timezone: 'UTC' })
})

it.each([
  ['0-60/2 9 * * *', 'the minute "0-60/2" is not valid'],
  ['5-4/2 9 * * *', 'the minute "5-4/2" runs backwards'],
  ['1-60/0 9 * * *', 'the minute "1-60/0" is not valid'],
  ['5,60/61 9 * * *', 'the minute "60/61" has a step above 60'],
  ['0 9 32/1L * MON', 'the day "32/1L" is not valid'],
  ['0 9 1,LW * *', 'the day "1,LW" is not valid'],
  ['0 9 * * 7/2', 'the weekday "7/2" is not valid'],
  ['0 9 1 * 7/2#', 'the weekday "7/2#" is not valid'],
  ['0 9 1 * 7/2,+MON', 'the weekday "7/2" is not valid'],
  ['1 1 1 1 1 +', 'with seconds first, the weekday "+" is not valid'],
])('refuses %s as it was written', (cron, reason) => {
  expect(() => cronTicks(cron, 'UTC')).toThrow(`got "${cron}": ${reason}`)
})
