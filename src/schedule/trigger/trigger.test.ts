// @module-tag isolated
import { type CronTiming, type RunTickOptions, runTick } from 'holdfast/schedule'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { JobCluster, warningsOf } from '../../../test/support/jobs/jobs.ts'
import { watch } from '../../../test/support/simulation/rig.ts'

type Options = Partial<CronTiming> & RunTickOptions

const HOURLY = { cron: '0 * * * *' }
const HOUR_MS = 3_600_000

let cluster: JobCluster

/** Calls on a day of July 2026, in UTC, and resolves to the warnings. */
async function call(time: string, options: Options = {}, job = () => {}): Promise<string[]> {
  const log: string[] = []
  cluster.offsetMs = Date.parse(`2026-07-${time}Z`) - cluster.clock.now()
  const holdfast = warningsOf(cluster.machine(), log)
  const result = watch(runTick(holdfast, 'job', { cron: '30 2 * * *', ...options }, job))
  await cluster.clock.advance(11_000)
  expect(result.settled).toBe(true)
  return log
}

beforeEach(() => {
  cluster = new JobCluster()
  vi.stubEnv('CRON_TZ', '')
  // The zone of the machine that runs the tests must not fit a call.
  const options = new Intl.DateTimeFormat('en', { timeZone: 'UTC' }).resolvedOptions()
  vi.spyOn(Intl.DateTimeFormat.prototype, 'resolvedOptions').mockReturnValue(options)
  vi.stubEnv('TZ', 'UTC')
})

afterEach(() => {
  vi.unstubAllEnvs()
  vi.restoreAllMocks()
})

it.each<[string, string, Options]>([
  ['punctual', '02T02:30:00', {}],
  ['9 s early', '02T02:29:51', {}],
  ['a duplicate', '01T02:31:00', {}],
  ['after days without a call', '09T02:35:00', {}],
  ['25 minutes late for an hourly tick', '02T02:25:30', HOURLY],
  ['late within the hour of a daily tick', '02T02:59:59', { cron: '0 2 * * *' }],
  ['late within its start deadline', '02T04:00:00', { startDeadlineMs: 2 * HOUR_MS }],
])('is quiet if the call is %s', async (_, time, options) => {
  await call('01T02:30:00', options)
  expect(await call(time, options)).toEqual([])
})

it.each<[string, string, Options, string]>([
  ['early within the hour', '02T02:10:00', {}, '01T02:30'],
  ['early despite a long deadline', '02T02:10:00', { startDeadlineMs: 48 * HOUR_MS }, '01T02:30'],
  ['15 s early', '02T02:29:45', {}, '01T02:30'],
  ['15 s early for an hourly tick', '02T02:59:45', HOURLY, '02T02:00'],
  ['an hour late', '02T03:30:00', {}, '02T02:30'],
  ['after the last hour of the day', '02T18:00:00', { cron: '0 9-17 * * *' }, '02T17:00'],
])('names the tick and the zone if the call is %s', async (_, time, options, tick) => {
  await call('01T02:30:00', options)
  const pattern = `^job-trigger: Job "job" .* in UTC. .* tick of 2026-07-${tick}:00Z.*check its clock`
  expect(await call(time, options)).toEqual([expect.stringMatching(pattern)])
})

it.each<[string, string, Options, Record<string, string>]>([
  ['Europe/London', '02T01:30:00', {}, { TZ: ':Europe/London' }],
  ['Asia/Tokyo', '02T17:33:00', {}, { CRON_TZ: 'Asia/Tokyo', TZ: 'no zone' }],
  ['America/New_York', '02T06:30:00', { systemZone: 'America/New_York' }, {}],
  ['UTC', '02T02:29:58', { timezone: 'Europe/London' }, {}],
])(
  'names %s if the call fits there, and does not switch to it',
  async (zone, time, options, env) => {
    for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value)
    const text = `The call fits the expression in ${zone}.`
    expect(await call(time, options)).toEqual([expect.stringContaining(text)])
    expect((await cluster.report()).schedule).toMatchObject({ timezone: options.timezone ?? 'UTC' })
  },
)

const ABIDJAN = { timezone: 'Africa/Abidjan' }

it.each<[string, string, Options]>([
  ['an hour early', '02T01:30:01', ABIDJAN],
  ['an hour late', '02T03:30:01', ABIDJAN],
  ['an hour early, despite a deadline', '02T01:30:01', { ...ABIDJAN, startDeadlineMs: HOUR_MS }],
])('names the zone data, and advises no deadline, if the call is %s', async (_, time, options) => {
  await call('01T02:30:00', options)
  const [warning] = await call(time, options)
  expect(warning).toContain(`time zone data (${process.versions['tz']})`)
  expect(warning).not.toMatch(/deadline/i)
})

it.each<[string, string, Options]>([
  ['an hour off in UTC', '02T03:30:01', {}],
  ['an hour off in Etc/UTC', '02T03:30:01', { timezone: 'Etc/UTC' }],
  ['two hours late', '02T04:30:01', ABIDJAN],
])(
  'advises a deadline, and does not blame the zone data, if the call is %s',
  async (_, time, options) => {
    await call('01T02:30:00', options)
    const [warning] = await call(time, options)
    expect(warning).toContain('set a startDeadlineMs')
    expect(warning).not.toContain('zone data')
  },
)

it.each<[string, string, Options]>([
  ['20 minutes early', '02T02:10:00', {}],
  ['three hours early', '01T23:30:00', {}],
  ['15 s early for an hourly tick', '02T02:59:45', HOURLY],
  ['half an hour off for an hourly tick', '02T02:30:01', HOURLY],
])('advises no deadline if the call is %s', async (_, time, options) => {
  await call('01T02:30:00', options)
  const [warning] = await call(time, options)
  expect(warning).toMatch(/^job-trigger/)
  expect(warning).not.toMatch(/deadline/i)
})

it('is quiet for a first call or a rerun that is made by hand', async () => {
  const fail = (): never => {
    throw new Error('no disk')
  }
  expect(await call('01T11:00:00', {}, fail)).toEqual([])
  expect(await call('01T15:00:00', { retryFailed: true })).toEqual([])
  expect(await call('01T16:00:00', { retryFailed: true })).toEqual([
    expect.stringMatching(/^job-trigger.*by hand/),
  ])
})

it('warns of a first call that is shortly before a tick', async () => {
  expect(await call('01T02:10:00')).toEqual([expect.stringMatching(/^job-trigger/)])
})

it('warns at each call whose timing differs from the stored one', async () => {
  const berlin = { timezone: 'Europe/Berlin' }
  const conflict = [expect.stringMatching(/^job-conflict: (?=.*in UTC)(?=.*in Europe\/Berlin)/)]
  expect(await call('01T00:30:00', berlin)).toEqual([])
  expect(await call('01T02:30:00')).toEqual(conflict)
  expect(await call('02T00:30:00', berlin)).toEqual(conflict)
  expect(await call('03T00:30:00', berlin)).toEqual([])
})

it('does not warn if callers spell the same timing differently', async () => {
  expect(await call('01T02:30:00')).toEqual([])
  expect(await call('02T02:30:00', { timezone: 'Etc/UTC' })).toEqual([])
  expect(await call('03T02:30:00', { cron: '30 2 * * SUN-SAT' })).toEqual([])
})

it('is quiet for the late rerun of a killed run', async () => {
  cluster.offsetMs = Date.parse('2026-07-01T02:30Z')
  const killed = warningsOf(cluster.machine({ plan: [{ fromMs: 1000, refuse: 1 }] }), [])
  watch(runTick(killed, 'job', { cron: '30 2 * * *' }, () => new Promise(() => {})))
  await cluster.clock.advance(20_000)
  expect(await call('01T04:00:00', { retryFailed: true })).toEqual([])
  expect((await cluster.report()).runs[0]).toMatchObject({ attempt: 2, outcome: 'succeeded' })
})

it('warns once of a late tick if the call serves a request instead', async () => {
  const options = { startDeadlineMs: 60_000 }
  await call('01T02:30:00', options)
  await cluster.observer.runJob('job', { timeoutMs: 0 })
  const text = /^job-missed: .*07-02T02:30.*start deadline/
  expect(await call('02T02:35:00', options)).toEqual([expect.stringMatching(text)])
  await cluster.observer.runJob('job', { timeoutMs: 0 })
  expect(await call('02T09:00:00', options)).toEqual([])
})
