import { beforeEach, describe, expect, it } from 'vitest'
import { DAY, HOUR, MINUTE, Tenants } from '../support/jobs/tenants.ts'
import {
  at,
  formatTick,
  runtimeAheadBy,
  ZONE,
  type ZonedRuntime,
} from '../support/jobs/zone-rules.ts'
import { randomFrom, seed } from '../support/random.ts'

/** 09:00 in the zone is 09:00, 08:30 and 08:00 in UTC. */
const LATE = await runtimeAheadBy(0)
const HALF = await runtimeAheadBy(30)
const EARLY = await runtimeAheadBy(60)
const RUNTIMES = { LATE, HALF, EARLY }
type Name = keyof typeof RUNTIMES

const DAILY = '0 9 * * *'

let t: Tenants
/** When each run started. */
let runs: string[]
beforeEach(() => {
  t = new Tenants()
  runs = []
})

const job = () => void runs.push(formatTick(t.clock.now()))

function start(runtime: ZonedRuntime, cron = DAILY) {
  const holdfast = runtime.machine(t)
  runtime.schedule(holdfast, 'job', { cron, timezone: ZONE }, job)
  return holdfast
}

async function call(runtime: ZonedRuntime, time: string, options = {}): Promise<string> {
  await t.until(Math.max(at(time), t.clock.now()))
  const timing = { cron: DAILY, timezone: ZONE, ...options }
  const outcome = await t.finish(runtime.runTick(runtime.machine(t), 'job', timing, job))
  return outcome.ran ? 'ran' : outcome.reason
}

async function skips(): Promise<string[]> {
  return (await t.report()).skipped.map(({ to, reason }) => `${formatTick(to)} ${reason}`)
}

describe.each<[Name, Name]>([
  ['LATE', 'EARLY'],
  ['EARLY', 'LATE'],
  ['LATE', 'HALF'],
  ['HALF', 'LATE'],
])('a replica with the rules %s, joined by one with %s', (first, second) => {
  const DAYS = 2
  const HOURS = { '9': [9], '9,10': [9, 10], '9-13': [9, 10, 11, 12, 13] }

  it.each(['schedule', 'scheduleEach'])('runs each local time once with %s', async (kind) => {
    const random = randomFrom(seed(import.meta.url))
    const rows = Object.keys(HOURS).map((id) => ({ id, cron: `0 ${id} * * *`, timezone: ZONE }))
    const ticks: string[] = []
    for (const name of [first, second]) {
      // In each hour, chance decides which replica is faster.
      const plan = Array.from({ length: 24 * DAYS }, (_, hour) => ({
        fromMs: hour * HOUR,
        untilMs: (hour + 1) * HOUR,
        delayMs: random() < 0.5 ? 1 : 100,
      }))
      const runtime = RUNTIMES[name]
      const holdfast = runtime.machine(t, plan)
      const run = (id: string, tick: Date) => void ticks.push(`${id} at ${formatTick(tick)}`)
      if (kind === 'schedule') {
        for (const { id, ...timing } of rows)
          runtime.schedule(holdfast, id, timing, ({ tick }) => run(id, tick))
      } else {
        const options = { list: () => rows }
        runtime.scheduleEach(holdfast, 'r', options, ({ row, tick }) => run(row.id, tick))
      }
      await t.clock.advance(random() * HOUR)
    }
    await t.until(DAYS * DAY)

    const aheadMs = [first, second].includes('HALF') ? 30 * MINUTE : HOUR
    const expected = Object.entries(HOURS).flatMap(([id, hours]) =>
      Array.from({ length: DAYS }, (_, day) =>
        hours.map((hour) => `${id} at ${formatTick(day * DAY + hour * HOUR - aheadMs)}`),
      ).flat(),
    )
    expect(ticks.sort()).toEqual(expected.sort())
    expect(await t.problems()).toEqual([])
    // The copies share one process, so each job or family is logged once.
    const conflict = expect.stringMatching(/^job-conflict: .*time zone data/)
    expect(t.warnings).toEqual((kind === 'schedule' ? rows : [rows]).map(() => conflict))
  })
})

describe.each<[Name, Name]>([
  ['LATE', 'EARLY'],
  ['EARLY', 'LATE'],
])('a replica with the rules %s, and a slower one with %s', (...names) => {
  it.each([
    ['added', []],
    ['edited', [{ id: 'a', cron: '0 20 * * *', timezone: ZONE }]],
  ])('lose no tick of a row that is %s just before the earlier twin', async (_, before) => {
    let rows = before
    for (const [index, name] of names.entries()) {
      const holdfast = RUNTIMES[name].machine(t, [{ delayMs: index === 0 ? 2 : 100 }])
      RUNTIMES[name].scheduleEach(holdfast, 'r', { list: () => rows }, job)
      await t.clock.advance(5000)
    }
    await t.until(at('07:29:50'))
    rows = [{ id: 'a', cron: '0 9,10 * * *', timezone: ZONE }]
    await t.until(at('12:00'))
    expect(runs).toEqual(['08:00', '09:00'])
  })
})

it.each<[Name, string, string[]]>([
  ['EARLY', '0 9,11 * * *', ['08:00', '10:00']],
  ['HALF', '0 9,10 * * *', ['08:30', '09:30']],
])('repeats no run of the rules %s after forgetJob, with %s', async (name, cron, times) => {
  await t.until(at('05:00'))
  start(RUNTIMES[name], cron)
  await t.clock.advance(5000)
  LATE.schedule(LATE.machine(t, [{ delayMs: 100 }]), 'job', { cron, timezone: ZONE }, job)
  await t.until(at('08:40'))
  await t.finish(t.observer.forgetJob('job'))
  await t.until(at('12:00'))
  expect(runs).toEqual(times)
})

describe('an update of the runtime', () => {
  it.each<[Name, Name, string[], string[]]>([
    ['EARLY', 'LATE', ['08:00', '2 08:00', '3 09:00'], ['2 09:00 changed']],
    ['HALF', 'LATE', ['08:30', '2 08:30', '3 09:00'], ['2 09:00 changed']],
    ['LATE', 'EARLY', ['09:00', '2 08:00', '3 08:00'], []],
    ['LATE', 'HALF', ['09:00', '2 08:30', '3 08:30'], []],
  ])('from %s to %s runs a daily job once a day', async (before, after, times, skipped) => {
    const old = start(RUNTIMES[before])
    await t.until(at('12:00'))
    await t.finish(old.close())
    expect(t.warnings).toEqual([])
    start(RUNTIMES[after])
    await t.until(3 * DAY)
    expect([runs, await skips()]).toEqual([times, skipped])
    expect(t.warnings).toEqual([expect.stringMatching(/^job-conflict: .*time zone data/)])
  })

  it('neither pauses nor repeats a job whose instants stay the same', async () => {
    await t.until(5 * MINUTE)
    for (const runtime of [LATE, EARLY, LATE]) {
      const holdfast = start(runtime, '*/20 * * * *')
      await t.clock.advance(HOUR)
      await t.finish(holdfast.close())
    }
    const times = Array.from({ length: 9 }, (_, index) => formatTick((index + 1) * 20 * MINUTE))
    expect([runs, await skips(), t.warnings]).toEqual([times, [], []])
  })

  it('leaves the job overdue by the stored tick, whatever the rules of the reader', async () => {
    const old = start(EARLY)
    await t.until(HOUR)
    await t.finish(old.close())
    await t.until(at('08:45'))
    const { problems } = await t.finish(LATE.machine(t).status())
    expect(problems).toMatchObject([{ type: 'job-overdue', ageMs: 45 * MINUTE }])
  })
})

describe('a daily call of runTick', () => {
  it('runs if the trigger and the runtime get earlier rules together', async () => {
    const outcomes = [await call(LATE, '09:00'), await call(EARLY, '2 08:00')]
    expect([...outcomes, await call(EARLY, '3 08:00')]).toEqual(['ran', 'ran', 'ran'])
    expect(await skips()).toEqual([])
  })

  it('still runs if only the runtime gets later rules, and names its zone data', async () => {
    await call(EARLY, '08:00')
    for (const day of [2, 3, 4]) await call(LATE, `${day} 08:00`)
    expect(runs).toEqual(['08:00', '2 08:00', '3 08:00', '4 08:00'])
    expect(t.warnings).toContainEqual(expect.stringMatching(/^job-trigger: .*time zone data/))
  })

  it('runs once on two hosts with different rules, in either order', async () => {
    for (const day of [1, 2, 3, 4, 5]) {
      for (const host of day % 2 ? [EARLY, LATE] : [LATE, EARLY]) await call(host, `${day} 08:00`)
    }
    expect(runs).toEqual(['08:00', '2 08:00', '3 08:00', '4 08:00', '5 08:00'])
  })

  it('misses no tick if the second host has earlier rules than the trigger', async () => {
    for (const day of [1, 2, 3]) for (const host of [LATE, EARLY]) await call(host, `${day} 09:00`)
    expect([runs, await skips()]).toEqual([['09:00', '2 09:00', '3 09:00'], []])
  })
})
