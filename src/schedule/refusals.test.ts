// @module-tag isolated
/** What `schedule` refuses at start-up, and what it must keep accepting. */
import { nextTicks, runTick, schedule, scheduleEach } from 'holdfast/schedule'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { JobLog, type JobOptions } from '../../test/support/jobs/job-log.ts'
import { warningsOf } from '../../test/support/jobs/jobs.ts'
import { DAY, HOUR } from '../../test/support/jobs/tenants.ts'

let t: JobLog
beforeEach(() => {
  t = new JobLog()
  vi.stubEnv('TZ', 'UTC')
})
afterEach(() => void vi.unstubAllEnvs())

const foresee = (timing: JobOptions): Date[] => nextTicks(timing, 1, undefined, { strict: true })

function expectAccepted(timing: JobOptions): void {
  expect(() => [t.deploy(timing), foresee(timing)]).not.toThrow()
}

function expectRefused(timing: JobOptions, advice: string): void {
  for (const call of [() => t.deploy(timing), () => foresee(timing)]) {
    expect(call).toThrow(RangeError)
    expect(call).toThrow(advice)
  }
  expect(() => t.deploy(timing)).toThrow('of job "job"')
  // A tenant's row may have this timing.
  expect(nextTicks(timing)).toHaveLength(1)
}

describe('an ambiguous timing', () => {
  it.each([
    ['0 9 1-7 * MON', '0 9 * * MON#1', '0 9 1-7/1 * MON'],
    ['0 9 1-7 * Monday', '0 9 * * MON#1', '0 9 1-7/1 * Mon'],
    ['* /5 * * * *', '*/5 * * * *', '0-59 */5 * * * *'],
    ['* 3 * * *', '0 3 * * *', '0-59 3 * * *'],
    ['0 0 8 1/1 * MON', '0 0 8 * * MON', '0 0 8 * * *'],
    ['0 0 */2 * 1', '0 0 */2 * +1', '0 0 1-31/2 * 1'],
    ['0 15 10 ? * 6L', '0 15 10 ? * FRIL', '0 15 10 ? * SATL'],
    ['0 0 * * SUN-SUN', '0 0 * * SUN', '0 0 * * *'],
  ])('%s is refused with spellings that are accepted', (cron, ...spellings) => {
    for (const spelling of spellings) {
      expectRefused({ cron }, `"${spelling}"`)
      expectAccepted({ cron: spelling })
    }
  })

  it.each(['BST', 'IST', 'EST', 'PST'])('in the zone %s is refused', (timezone) => {
    expectRefused({ cron: '0 9 * * *', timezone }, 'Name a region')
  })

  it('still runs in a row and in runTick, with a warning, and a schedule can replace it', async () => {
    const timing = { cron: '0 9 1-7 * MON' }
    const holdfast = warningsOf(t.machine(), t.warnings)
    const job = vi.fn<() => void>()
    scheduleEach(holdfast, 'rows', { list: () => [{ id: 1, ...timing }] }, job)
    await t.until(9 * HOUR + 5000)
    await runTick(holdfast, 'job', timing, job)
    expect(job).toHaveBeenCalledTimes(2)
    expect(t.warnings).toEqual(Array(2).fill(expect.stringMatching(/^job-timing: /)))
    await t.runUntil(10.5 * HOUR, { everyMs: HOUR })
    expect(t.ticks).toEqual([10 * HOUR])
  })
})

it.each([
  '* * * * * *',
  '* 9-17 * * *',
  '*/5 * 3 * * *',
  '30 2 * * 1-5',
  '@daily',
  '0 0 13 * FRI',
  '0 0 1,15 * *',
  '0 0 12 ? * MON-FRI',
  '0 12 * * ? *',
  'cron(0 12 * * ? *)',
])('accepts %s', (cron) => expectAccepted({ cron }))

it.each(['UTC', 'GMT', 'CET', 'JST', 'HST', 'CAT', 'EAT', 'Europe/London'])(
  'accepts the zone %s',
  (timezone) => expectAccepted({ cron: '0 9 * * *', timezone }),
)

it.each([
  ['0 9 * * Monday-FRIDAY', '0 9 * * Mon-FRI'],
  ['0 9 1 january,May,September *', '0 9 1 jan,May,Sep *'],
  ['0 9 * * Wednesday#2', '0 9 * * Wed#2'],
])('stores %s with the short names, which older versions read', async (cron, short) => {
  await t.runUntil(1000, { cron })
  expect((await t.report()).schedule).toEqual({ cron: short, timezone: 'UTC' })
})

describe('a timing without a zone', () => {
  it.each([
    ['Europe/London', '0 9 * * *'],
    ['Europe/Berlin', '* 9-17 * * *'],
    ['Asia/Tokyo', '@daily'],
    ['Asia/Tokyo', '0 * * * MON'],
    ['Asia/Tokyo', '0 0 * 1 * *'],
    ['Asia/Tokyo', '0 */12 * * *'],
    ['Asia/Tokyo', '0 */8 */2 * *'],
  ])('is refused with TZ=%s: %s', (zone, cron) => {
    vi.stubEnv('TZ', zone)
    expectRefused({ cron }, `Set timezone to "${zone}" for local time, or to "UTC"`)
    expectAccepted({ cron, timezone: 'UTC' })
  })

  it('is not advised to use an abbreviation from TZ', () => {
    vi.stubEnv('TZ', 'EST5EDT')
    expectRefused({ cron: '0 9 * * *' }, 'Set timezone to the name of its region')
  })

  it.each<JobOptions>([
    ...['*/5 * * * *', '0 * * * *', '@hourly', '0 0 */6 * * ?'].map((cron) => ({ cron })),
    // These spell out every value, as do the presets of NestJS and Quartz.
    ...[
      '0 0-23/1 * * *',
      '0 */06 * * *',
      '0 0 0/1 * * ?',
      '0 0/5 * 1/1 * ? *',
      '*/5 0-23 * 1-12 0-6',
    ].map((cron) => ({ cron })),
    { everyMs: DAY },
    { manual: true },
  ])('is accepted with TZ if it names no hour or date: %j', (timing) => {
    vi.stubEnv('TZ', 'Europe/Berlin')
    expectAccepted(timing)
  })

  it.each([undefined, '', 'Etc/UTC', 'Africa/Abidjan'])('is accepted with TZ=%s', (zone) => {
    vi.stubEnv('TZ', zone)
    expectAccepted({ cron: '0 9 * * *' })
  })

  it('is in UTC for runTick, whatever TZ is', async () => {
    vi.stubEnv('TZ', 'Asia/Kolkata')
    await t.until(2.5 * HOUR)
    const outcome = await runTick(t.machine(), 'job', { cron: '30 2 * * *' }, () => {})
    expect(outcome).toMatchObject({ tick: new Date(2.5 * HOUR) })
  })
})

describe('a second schedule with one name', () => {
  const HOURLY = { everyMs: HOUR }

  it('is refused if it has another function, until the first is stopped', async () => {
    const holdfast = t.machine()
    const runs: string[] = []
    const orders = schedule(holdfast, 'sync', HOURLY, () => runs.push('orders'))
    const second = () => schedule(holdfast, 'sync', HOURLY, () => runs.push('customers'))
    expect(second).toThrow(/"sync" is already scheduled with another function/)
    await t.until(2.5 * HOUR)
    void orders.stop()
    second()
    await t.until(3.5 * HOUR)
    expect(runs).toEqual(['orders', 'orders', 'customers'])
  })

  it('is accepted from a start-up that runs again, and each tick runs once', async () => {
    t.deploy(HOURLY, t.deploy(HOURLY))
    await t.until(2.5 * HOUR)
    expect(t.ticks).toEqual([HOUR, 2 * HOUR])
  })
})

it('checks the options of nextTicks', () => {
  const call = (options: unknown) => () => nextTicks({ everyMs: 1 }, 1, undefined, options as never)
  expect(call(true)).toThrow(/options must be an object/)
  expect(call({ strict: 'yes' })).toThrow(/strict must be/)
})

it.each<object>([
  { cron: '0 9 * * *', timezone: null },
  { cron: '0 9 * * *', everyMs: null },
  { everyMs: DAY, timezone: 'UTC' },
  {},
])('nextTicks foresees that schedule refuses %j, which a row may have', (timing) => {
  expect(() => nextTicks(timing)).not.toThrow()
  expect(() => t.deploy(timing as JobOptions)).toThrow(TypeError)
  expect(() => foresee(timing as JobOptions)).toThrow(TypeError)
})
