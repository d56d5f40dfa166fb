/** The tenant guides' recipes and claims, on the simulated clock. */
import type { RunJobResult } from 'holdfast'
import { nextTicks, type ScheduleRow } from 'holdfast/schedule'
import { describe, expect, it } from 'vitest'
import { excerpt, sectionAt } from '../support/docs/prose.ts'
import { HOUR, MINUTE, many, ONE, Tenants } from '../support/jobs/tenants.ts'
import { importRecipe } from './recipe.ts'
import { finish, importWaitingRecipe } from './simulated-recipe.ts'

const JOB_NAME = { '`report:': '`r:' }
// Each edit replaces one occurrence, and this recipe names the job twice.
const BOTH_JOB_NAMES = { ...JOB_NAME, 'runJob(`report:': 'runJob(`r:' }

describe('readRuns', () => {
  const load = async () => (await importRecipe('readRuns', JOB_NAME)).readRuns

  it("shows only this tenant's last run, and its next one straight after an edit", async () => {
    const readRuns = await load()
    const tenants = new Tenants()
    tenants.table = [{ id: 10, cron: ONE }]
    tenants.job = () => Promise.reject(new Error('a secret'))
    await tenants.until(HOUR - MINUTE)
    tenants.start()
    await tenants.until(HOUR + MINUTE)

    const cron = '0 0 0 1 1 * 2099'
    const next = { nextRun: new Date('2099-01-01'), delayed: false }
    expect(await readRuns(tenants.observer, { id: 1, cron })).toEqual({ lastRun: null, ...next })
    const lastRun = { startedAt: expect.any(Date), outcome: 'failed' }
    expect(await readRuns(tenants.observer, { id: 10, cron })).toEqual({ lastRun, ...next })
  })

  it('has no next run for a row that is off or paused, and shows a deferral', async () => {
    const readRuns = await load()
    const tenants = new Tenants()
    const { observer } = tenants
    tenants.start()
    await tenants.until(MINUTE)
    expect(await readRuns(observer, { id: 'a', cron: null })).toMatchObject({ nextRun: null })
    await finish(tenants, observer.pauseJob('r:a'))
    await finish(tenants, observer.deferFamily('r'))
    const page = await readRuns(observer, tenants.table[0])
    expect(page).toEqual({ lastRun: null, nextRun: null, delayed: true })
  })
})

describe.each(['saveAndSend', 'sendNow'])('%s', (name) => {
  /** Two workers have just listed a row that is off. `send` saves a row, and then sends. */
  async function setUp() {
    const tenants = new Tenants()
    const recipe =
      name === 'sendNow'
        ? await importWaitingRecipe(tenants, name, JOB_NAME)
        : (await importRecipe(name, BOTH_JOB_NAMES))[name]
    const worker = tenants.start()
    tenants.start()
    await tenants.until(10_000)
    tenants.table = [{ id: 'a', cron: null }]
    await tenants.until(MINUTE + 1000)
    expect((await tenants.row()).offSince).toBeDefined()

    const send = (id: string, cron: string | null = ONE): Promise<RunJobResult> => {
      const save = () => (tenants.table = [{ id, cron }])
      if (name === 'saveAndSend') return recipe(worker.holdfast, worker, id, save)
      save()
      return recipe(tenants.observer, id)
    }
    return { tenants, send }
  }

  it.each([
    ['is new', 'b'],
    ['was off', 'a'],
  ])('runs a row once that %s', async (_, id) => {
    const { tenants, send } = await setUp()
    const limitMs = name === 'sendNow' ? 35_000 : 6500
    expect(await finish(tenants, send(id), limitMs)).toMatchObject({ status: 'started' })
    await tenants.clock.advance(5 * MINUTE)
    expect(tenants.starts).toEqual([expect.stringContaining(`${id}@`)])
    expect(await tenants.complaints()).toEqual([])
  })

  it('gives up on a row that stays off, and leaves no request', async () => {
    const { tenants, send } = await setUp()
    expect(await finish(tenants, send('a', null), MINUTE)).toEqual({ status: 'unknown', off: true })
    tenants.table = [{ id: 'a', cron: ONE }]
    await tenants.clock.advance(5 * MINUTE)
    expect(tenants.starts).toEqual([])
  })

  it('is pending during a deferral, and two clicks run once after it', async () => {
    const { tenants, send } = await setUp()
    await finish(tenants, tenants.observer.deferFamily('r'))
    for (const _ of [1, 2]) expect(await finish(tenants, send('a'))).toEqual({ status: 'pending' })
    expect(tenants.starts).toEqual([])
    await finish(tenants, tenants.observer.resumeFamily('r'))
    await tenants.clock.advance(5 * MINUTE)
    expect(tenants.starts).toHaveLength(1)
  })
})

describe('"Send now" for one tenant after another', () => {
  const rows = many(6)

  async function setUp(listed: ScheduleRow[]) {
    const { saveAndSend } = await importRecipe('saveAndSend', BOTH_JOB_NAMES)
    const tenants = new Tenants()
    tenants.table = listed
    const worker = tenants.start()
    await tenants.until(75_000)
    const send = (id: unknown): Promise<RunJobResult> =>
      saveAndSend(worker.holdfast, worker, id, () => {
        tenants.table = rows.filter((row) => row.id === id || tenants.table.includes(row))
      })
    return { tenants, send }
  }

  it.each([
    { kind: 'listed', listed: rows, seconds: 6 },
    { kind: 'new', listed: [], seconds: 12 },
  ])('starts a $kind row within about $seconds s', async ({ listed, seconds }) => {
    const { tenants, send } = await setUp(listed)
    for (const { id } of rows) {
      const result = await finish(tenants, send(id), seconds * 1000 + 500)
      expect(result).toMatchObject({ status: 'started' })
    }
    await tenants.clock.advance(5 * MINUTE)
    expect(tenants.starts).toHaveLength(rows.length)
    expect(await tenants.complaints()).toEqual([])
  })

  it('returns at once with timeoutMs: 0, and each run still starts', async () => {
    const { tenants } = await setUp(rows)
    for (const { id } of rows) {
      const request = tenants.observer.runJob(`r:${id}`, { timeoutMs: 0 })
      expect(await finish(tenants, request, 200)).toEqual({ status: 'pending' })
    }
    await tenants.clock.advance(6500)
    expect(tenants.starts).toHaveLength(rows.length)
  })
})

describe('an outage', () => {
  /** The ticks of 01:00 have failed, and those of 02:00 to 04:00 have been deferred. */
  async function afterOutage() {
    const tenants = new Tenants()
    tenants.table = many(3, '0 * * * *')
    tenants.job = ({ row }) => Promise.reject(new Error(`503 for ${row.id}`))
    await tenants.until(HOUR - MINUTE)
    tenants.start()
    await tenants.until(HOUR + MINUTE)
    await finish(tenants, tenants.observer.deferFamily('r'))
    tenants.starts.length = 0
    tenants.job = () => {}
    await tenants.until(4 * HOUR + MINUTE)
    expect(tenants.starts).toEqual([])
    async function end() {
      const rerun = tenants.observer.retryFamily('r', { since: new Date(HOUR) })
      const { requested, skipped } = await finish(tenants, rerun)
      await finish(tenants, tenants.observer.resumeFamily('r'))
      return { requested, skipped }
    }
    return { tenants, end }
  }

  it('ends with each failed tick and the latest deferred one, even if repeated', async () => {
    const { tenants, end } = await afterOutage()
    expect((await tenants.observer.jobs()).map((job) => job.overdue)).toEqual([true, true, true])
    expect(await end()).toEqual({ requested: 3, skipped: 0 })
    await tenants.clock.advance(MINUTE)
    expect(await end()).toEqual({ requested: 0, skipped: 0 })
    await tenants.clock.advance(MINUTE)
    expect(tenants.starts.sort()).toEqual(['0@1', '0@4', '1@1', '1@4', '2@1', '2@4'])
    expect(await tenants.problems()).toEqual([])
  })

  it('only counts the failed ticks if the family is resumed first', async () => {
    const { tenants, end } = await afterOutage()
    await finish(tenants, tenants.observer.resumeFamily('r'))
    await tenants.clock.advance(MINUTE)
    expect(await end()).toEqual({ requested: 0, skipped: 3 })
  })

  it.each([
    { worker: 'stays up', reason: 'late', warnings: [expect.stringMatching(/^job-missed: /)] },
    { worker: 'is down until the next tick', reason: 'missed', warnings: [] },
  ])('skips a tick past its deadline as $reason if the worker $worker', async (expected) => {
    const options = { startDeadlineMs: 10 * MINUTE }
    const tenants = new Tenants()
    tenants.table = many(1, '0 * * * *')
    await tenants.until(HOUR - 2 * MINUTE)
    const worker = tenants.start(options)
    await tenants.until(HOUR - MINUTE)
    await finish(tenants, tenants.observer.deferFamily('r'))
    await tenants.until(HOUR + MINUTE)
    if (expected.worker !== 'stays up') await finish(tenants, worker.stop())
    await tenants.until(2 * HOUR + MINUTE)
    tenants.start(options)
    const rerun = await finish(tenants, tenants.observer.retryFamily('r', { since: HOUR }))
    await finish(tenants, tenants.observer.resumeFamily('r'))
    await tenants.clock.advance(MINUTE)

    expect([rerun.requested, tenants.starts]).toEqual([0, ['0@2']])
    expect((await tenants.row('0')).skipped).toMatchObject([{ to: HOUR, reason: expected.reason }])
    expect(tenants.warnings).toEqual(expected.warnings)
  })

  it('of list is a problem after 30 s, until list works', async () => {
    const tenants = new Tenants()
    tenants.start({
      list: () => (tenants.clock.now() < MINUTE ? Promise.reject(new Error('down')) : []),
    })
    await tenants.until(29_000)
    expect(await tenants.problems()).toEqual([])
    await tenants.until(45_000)
    expect(await tenants.problems()).toEqual(['Rows not listed: r'])
    await tenants.until(2 * MINUTE)
    expect(await tenants.problems()).toEqual([])
  })
})

describe('a backlog of 20 minutes', () => {
  async function start(options: object, failingId?: string): Promise<Tenants> {
    const tenants = new Tenants()
    tenants.table = many(20)
    tenants.job = async ({ row, attempt }) => {
      await tenants.work(MINUTE)
      if (row.id === failingId && attempt === 1) throw new Error('refused')
    }
    await tenants.until(HOUR - MINUTE)
    tenants.start({ concurrency: 1, ...options })
    await tenants.until(HOUR + 17 * MINUTE)
    return tenants
  }

  it('has overdue jobs, unless graceMs is longer', async () => {
    expect(await (await start({})).problems()).toContainEqual(expect.stringContaining('overdue'))
    expect(await (await start({ graceMs: 30 * MINUTE })).complaints()).toEqual([])
  })

  it('shows a job as failed while its retry waits behind the others', async () => {
    const tenants = await start({ graceMs: 30 * MINUTE, retries: 1 }, '0')
    expect(await tenants.problems()).toEqual(['Job failed: r:0'])
    await tenants.until(HOUR + 25 * MINUTE)
    expect(tenants.starts.slice(20)).toEqual(['0@1'])
    expect(await tenants.problems()).toEqual([])
  })
})

it('shows a failed row that is off in jobs(), but not in status()', async () => {
  const tenants = new Tenants()
  tenants.job = () => Promise.reject(new Error('no such address'))
  await tenants.until(HOUR - MINUTE)
  tenants.start()
  await tenants.until(HOUR + MINUTE)
  tenants.table = [{ id: 'a', cron: null }]
  await tenants.clock.advance(MINUTE)
  expect(await tenants.row()).toMatchObject({ failed: true, offSince: expect.any(Number) })
  expect(await tenants.problems()).toEqual([])
})

it('sends the ticks between the start and end dates, even if the last one is late', async () => {
  const { isSubscribed } = await importRecipe('tenantDates')
  const tenants = new Tenants()
  const dates = { cron: '*/10 * * * *', startsAt: new Date(20 * MINUTE) }
  const rows = [
    { id: 'ends', ...dates, endsAt: new Date(31 * MINUTE) },
    { id: 'open', ...dates, endsAt: null },
  ]
  const sent: string[] = []
  tenants.job = (context) =>
    isSubscribed(context) && sent.push(`${context.row.id} ${context.tick.getTime() / MINUTE}`)
  const worker = tenants.start({ list: () => rows })
  await tenants.until(25 * MINUTE)
  await finish(tenants, worker.stop())
  await tenants.until(35 * MINUTE)
  tenants.start({ list: () => rows })
  await tenants.until(45 * MINUTE)
  expect(sent.sort()).toEqual(['ends 20', 'ends 30', 'open 20', 'open 30', 'open 40'])
})

it.each([
  { year: 2027, day: 30, february: 28 },
  { year: 2028, day: 30, february: 29 },
  { year: 2100, day: 30, february: 28 },
  { year: 2027, day: 29, february: 28 },
  { year: 2028, day: 29, february: 29 },
])('runs on day $day, and on February $february in $year', async ({ year, day, february }) => {
  const section = sectionAt('docs/guides/special-dates.md#the-end-of-the-month')
  const crons = [/names: `(.+?)`/, /` and `(.+?)`/].map((pattern) =>
    excerpt(section, pattern).replace('9 30 ', `9 ${day} `),
  )
  // 09:00 in Auckland is still the previous day in UTC.
  const timeZone = 'Pacific/Auckland'
  const rows: ScheduleRow[] = crons.map((cron, id) => ({ id, cron, timezone: timeZone }))
  const ticks = rows
    .flatMap((row) => nextTicks(row, 12, new Date(Date.UTC(year, 0))))
    .filter((tick) => tick.getUTCFullYear() === year)
    .sort((a, b) => a.getTime() - b.getTime())
  expect(ticks.map((tick) => tick.toLocaleDateString('en-US', { timeZone }))).toEqual(
    Array.from(
      { length: 12 },
      (_, month) => `${month + 1}/${month === 1 ? february : day}/${year}`,
    ),
  )

  const tenants = new Tenants()
  tenants.table = rows
  tenants.start()
  await tenants.until(1000)
  expect(await tenants.observer.jobs()).toHaveLength(2)
  expect(await tenants.complaints()).toEqual([])
})
