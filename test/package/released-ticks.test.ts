// @module-tag releases
// Two versions that disagree about a tick would repeat or skip it during a deployment. An update
// of Croner can cause that without any change to the sources.
import * as fc from 'fast-check'
import * as current from 'holdfast/schedule'
import { beforeAll, expect, it } from 'vitest'
import { DAY_MS } from '../../src/schedule/timing/cron-pattern.ts'
import { Zone } from '../../src/schedule/timing/zone.ts'
import { crons } from '../support/jobs/cron-grammar.ts'
import { loadRelease } from '../support/package/release.ts'
import { NEWEST_RELEASE } from '../support/package/releases.ts'
import { seed } from '../support/random.ts'

type Build = Pick<typeof current, 'nextTicks'>

const RUNS = Number(process.env['HOLDFAST_CRON_RUNS'] ?? 2000)
const ZONES = ['UTC', ...Intl.supportedValuesOf('timeZone')]
const YEAR_START = Date.parse('2027-01-01')

let released: Build
beforeAll(async () => {
  released = await loadRelease(NEWEST_RELEASE, ['schedule/index.ts'])
})

/** Returns the ticks, or the kind of error that rejects the timing. */
function ticksIn(build: Build, cron: string, timezone: string, after: number): Date[] | string {
  try {
    return build.nextTicks({ cron, timezone }, 4, new Date(after))
  } catch (error) {
    return (error as Error).name
  }
}

/** Returns whether the timing has ticks. */
function expectSameTicks(cron: string, timezone: string, after: number): boolean {
  const ticks = ticksIn(current, cron, timezone, after)
  const what = `"${cron}" in ${timezone} after ${new Date(after).toISOString()}`
  expect(ticks, what).toEqual(ticksIn(released, cron, timezone, after))
  return Array.isArray(ticks) && ticks.length > 0
}

/** Every clock change of one year. Zones that change at once and by the same offsets count once. */
function clockChanges(): (readonly [timezone: string, at: number])[] {
  const changes = new Map<string, readonly [string, number]>()
  for (const timezone of ZONES) {
    const zone = new Zone(timezone)
    for (let day = 0; day < 366; day += 2) {
      const { at, beforeMs, afterMs } = zone.transitionNear(YEAR_START + day * DAY_MS)
      if (Number.isFinite(at)) changes.set(`${at} ${beforeMs} ${afterMs}`, [timezone, at])
    }
  }
  return [...changes.values()]
}

// Croner itself has changed its reading of each of these.
it.each([
  ['a step that ends beyond its field', '1-60/20 1-60/2 1-24/2 1-32/2 2-13/2 1-8/2'],
  ['such a step from a name', '0 9 * feb-13/2 +MON-8/3'],
  ['such a step in one week of the month', '0 9 * * 1-8/3#2,2-9/4L'],
  ['a step that starts beyond its field', '60/1,5 60/2,5 24/3,5 32/4,5 13/5,5 8/6,5'],
  ['such a step, which is not a fixed time', '30,60/1 2 * * *'],
  ['such a step as the only day', '0 9 32/1 * MON'],
  ['such a step beside the last day', '0 9 32/1,L * *'],
  ['such a step beside a wildcard', '0 9 32/1,* * MON'],
  ['the weekday 7 with a step', '0 9 * * 7/2,WED'],
  ['that step as the only weekday', '0 9 15 * 7/2'],
  ['that step after a plus', '0 9 1-10 * +7/2,WED'],
  ['that step in any week of the month', '0 9 15 * 7/2L,7/2#1,7/2#9'],
  ['SUN-SUN', '0 9 * * SUN-SUN'],
  ['SUN-SUN with a step or a week', '0 9 * * sun-Sun/3#1,SUN-SUNL'],
  ['SUN-SUN from EventBridge', 'cron(0 9 ? * 1-1 *)'],
  ['a wildcard in a list of days', '0 9 *,5 * MON'],
  ['a question mark in a list of days', '0 9 ?,5 * MON'],
  ['a wildcard after the last day', '0 9 L,* * MON'],
  ['a wildcard in a list of weekdays', '0 9 15 * *,MON'],
  ['a question mark in a list of weekdays', '0 9 15 * ?,MON'],
  ['steps beyond the last year', '0 0 9 1 1 * 0/7,10000/1,2027-10000/5'],
])(`reads %s as ${NEWEST_RELEASE} does: %s`, (_, cron) => {
  // The clocks skip an hour on the next day.
  expect(expectSameTicks(cron, 'Europe/Berlin', Date.parse('2027-03-27'))).toBe(true)
})

it.each([
  '0 9 1,LW * *',
  '0 9 LW,L * *',
  '0 9 LW,32/1 * *',
  '0 9 * * 7/2',
  '0 9 1 * 7/2,+MON',
  '1 1 1 1 1 7/2,',
  '1 1 1 1 1 +',
])(`refuses %s, which ${NEWEST_RELEASE} could not read from a history`, (cron) => {
  expect(expectSameTicks(cron, 'UTC', 0)).toBe(false)
})

it(`accepts the same expressions as ${NEWEST_RELEASE}, and finds the same ticks`, async () => {
  const times = fc.integer({ min: 0, max: 100 * 365 * 24 }).map((hours) => hours * 3_600_001)
  const cases = await fc.sample(fc.tuple(crons, fc.constantFrom(...ZONES), times), {
    seed: seed(import.meta.url),
    numRuns: RUNS,
  })
  expect(cases.filter((each) => expectSameTicks(...each)).length).toBeGreaterThan(RUNS / 10)
})

it(`finds the same ticks as ${NEWEST_RELEASE} around every clock change`, () => {
  const fixedTimes = ['0 0', '30 0', '30 1', '0 2', '30 2', '0 3', '30 23', '0,30 0-3']
  const wildcards = ['*/30 *', '15 *', '0 */2', '*/20 2']
  const changes = clockChanges()
  expect(changes.length).toBeGreaterThan(30)
  for (const [timezone, at] of changes) {
    for (const time of [...fixedTimes, ...wildcards]) {
      for (const shiftMs of [-3_600_001, -1, 600_000]) {
        expect(expectSameTicks(`${time} * * *`, timezone, at + shiftMs)).toBe(true)
      }
    }
  }
})
