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

/** Every clock change of one year, in every zone. */
function clockChanges(): (readonly [timezone: string, at: number])[] {
  return ZONES.flatMap((timezone) => {
    const zone = new Zone(timezone)
    const days = Array.from({ length: 183 }, (_, index) => YEAR_START + 2 * index * DAY_MS)
    const times = new Set(days.map((day) => zone.transitionNear(day).at).filter(Number.isFinite))
    return [...times].map((at) => [timezone, at] as const)
  })
}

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
  expect(changes.length).toBeGreaterThan(100)
  for (const [timezone, at] of changes) {
    for (const time of [...fixedTimes, ...wildcards]) {
      for (const shiftMs of [-3_600_001, -1, 600_000]) {
        expect(expectSameTicks(`${time} * * *`, timezone, at + shiftMs)).toBe(true)
      }
    }
  }
})
