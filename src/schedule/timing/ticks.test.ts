import { expect, it } from 'vitest'
import { findAmbiguities } from './dialects.ts'
import { cronTicks, hasSameTicks, intervalTicks, latestTick, type Ticks } from './ticks.ts'

function next(ticks: Ticks, from: string, count: number): string[] {
  let time = Date.parse(from)
  return Array.from({ length: count }, () => {
    time = ticks.after(time)
    return new Date(time).toISOString().slice(5, 16)
  })
}

it.each([
  ['a skipped time', '30 2 * * *', '2026-03-28', ['03-28T01:30', '03-29T01:00', '03-30T00:30']],
  ['a repeated time', '30 2 * * *', '2026-10-24', ['10-24T00:30', '10-25T00:30', '10-26T01:30']],
  ['a skipped time in a list', '30 2,14 * * *', '2026-03-29', ['03-29T01:00', '03-29T12:30']],
  ['a repeated time in a list', '30 2,14 * * *', '2026-10-25', ['10-25T00:30', '10-25T13:30']],
  ['each real hour', '30 * * * *', '2026-10-25', ['10-25T00:30', '10-25T01:30', '10-25T02:30']],
  ['the end of each month', '0 12 L * *', '2028-02-01', ['02-29T11:00', '03-31T10:00']],
])('has one tick for %s', (_, cron, from, expected) => {
  expect(next(cronTicks(cron, 'Europe/Berlin'), from, expected.length)).toEqual(expected)
})

it.each(['2026-03-29', '2026-10-25'])('gives the same ticks from any start on %s', (day) => {
  const ticks = cronTicks('30 2 * * *', 'Europe/Berlin')
  const start = Date.parse(day)
  const today = ticks.after(start)
  const tomorrow = ticks.after(today)
  for (let time = start; time < start + 3 * 3_600_000; time += 600_000) {
    expect(ticks.after(time - 1)).toBe(time <= today ? today : tomorrow)
    expect(ticks.after(time)).toBe(time < today ? today : tomorrow)
  }
})

it('finds the latest of many missed ticks', () => {
  for (let time = 7; time < 100; time++) {
    expect(latestTick(intervalTicks(7), 7, time)).toBe(time - (time % 7))
  }
  expect(latestTick(cronTicks('* * * * * *', 'UTC'), 1000, 1e12 + 999)).toBe(1e12)
  expect(latestTick(cronTicks('0-2 0 * * *', 'UTC'), 0, 86_000_000)).toBe(120_000)
})

it.each([
  ['30 23 * * *', '2026-03-28', ['03-28T01:30', '03-29T01:00', '03-30T00:30']],
  ['0 30 23 28 3 *', '2025-07-01', ['03-29T01:00', '03-29T00:30']],
  ['30 23 * * *', '2026-10-25', ['10-25T00:30', '10-26T01:30']],
  ['30 * * * *', '2026-03-29', ['03-29T00:30', '03-29T01:30']],
])('has one tick for %s from %s if the clock jumps at midnight', (cron, from, expected) => {
  expect(next(cronTicks(cron, 'America/Nuuk'), from, expected.length)).toEqual(expected)
})

it('does not repeat a fixed time from within the repeated hour', () => {
  const ticks = cronTicks('30 2 * * *', 'Europe/Berlin')
  expect(next(ticks, '2026-10-25T01:10Z', 1)).toEqual(['10-26T01:30'])
})

it.each([
  ['0 12 * * ? *', ['01-01T12:00', '01-02T12:00']],
  ['cron(0 12 ? * 2-3 *)', ['01-05T12:00', '01-06T12:00', '01-12T12:00']],
  ['15 10 ? * 6L 2026-2027', ['01-30T10:15', '02-27T10:15']],
  ['0 8 ? * 3#2 *', ['01-13T08:00', '02-10T08:00']],
  ['0/30 8 1 * ? *', ['01-01T08:00', '01-01T08:30', '02-01T08:00']],
  ['0 0/5 * * * ?', ['01-01T00:05', '01-01T00:10']],
  ['10/20 * * * *', ['01-01T00:10', '01-01T00:30', '01-01T00:50', '01-01T01:10']],
  ['0 30 ? * * *', ['01-01T00:30', '01-01T01:30']],
])('uses the only valid interpretation of %s', (cron, expected) => {
  expect(next(cronTicks(cron, 'UTC'), '2026-01-01', expected.length)).toEqual(expected)
})

it.each([
  ['0 8, 20 * * *', 'a space splits a list, range or step; write "0 8,20 * * *"'],
  ['0 9 - 17 * * MON, FRI', 'write "0 9-17 * * MON,FRI"'],
  ['*/ 5 * * * *', 'write "*/5 * * * *"'],
  ['0 8,20, * * *', 'comma; write "0 8,20 * * *"'],
  ['*\\/5 * * * *', 'backslash; write "*/5 * * * *"'],
  ['0 9–17 * * *', 'hyphen; write "0 9-17 * * *"'],
  ['0 0 * * FRI#2 # backup', 'comment; write "0 0 * * FRI#2"'],
])('names the typo in %s', (cron, message) => {
  expect(() => cronTicks(cron, 'UTC')).toThrow(message)
})

it.each(['"0 8 * * *"', "'0 8 * * *'\r\n", '“0 8 * * *”'])('removes the quotes of %j', (cron) => {
  expect(cronTicks(cron, 'UTC')).toMatchObject({
    timing: { cron: '0 8 * * *' },
    original: undefined,
  })
})

it.each([
  ['* /5 * * * *', 17_280, '*/5 * * * *'],
  ['* /1 * * * *', 86_400, '*/1 * * * *'],
  ['0 * /2 * * *', 720, '0 */2 * * *'],
  ['0 9-17 /2 * * *', 108, '0 9-17/2 * * *'],
  ['0 0 * /2 * *', 24, '0 0 */2 * *'],
  ['0 * /5 * * * *', 300, '0 */5 * * * *'],
  ['* */2 * * *', 720, '0 */2 * * *'],
  ['* 3 * * *', 60, '0 3 * * *'],
  ['* */5 * * * *', 17_280, '0 */5 * * * *'],
  ['* */1 * * * *', 86_400, '0 */1 * * * *'],
  ['* 0/1 * * * ?', 86_400, '0 0/1 * * * ?'],
  ['* * /4 * * *', 21_600, '0 */4 * * *'],
  ['* * 3 * * *', 3600, '0 0 3 * * *'],
])('finds that %s runs %i times a day, and suggests %s', (cron, runs, meant) => {
  const [typo] = findAmbiguities(cron, 'UTC')
  expect(typo?.reading).toContain(` ${runs} times`)
  expect(typo?.other).toContain(`"${meant}"`)
  const explicit = String(typo?.advice.split('"')[1])
  expect([meant, explicit].flatMap((each) => findAmbiguities(each, 'UTC'))).toEqual([])
  expect(hasSameTicks({ cron, timezone: 'UTC' }, cronTicks(explicit, 'UTC'), 0)).toBe(true)
})

it.each([
  '* * * * *',
  '* 9-17 * * *',
  '* */1 * * *',
  '*/1 * * * * *',
  '0 */1 * * * *',
  '0 * */1 * * *',
  '*/5 3 * * *',
  '*/5 * 3 * * *',
  '0 /5 * * * *',
  '* * * * 1',
  '0 * /2 * *',
])('finds no typo in %s', (cron) => {
  expect(findAmbiguities(cron, 'UTC')).toEqual([])
})
