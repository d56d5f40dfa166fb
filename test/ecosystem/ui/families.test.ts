// @module-tag full
// @module-tag ecosystem
// @module-tag chromium
// @module-tag redis
/** However late or often a family's buttons are confirmed, every tenant gets exactly one report. */
import { connect, type Holdfast } from 'holdfast'
import { scheduleEach } from 'holdfast/schedule'
import type { Locator, Page } from 'playwright-core'
import { afterAll, afterEach, beforeAll, beforeEach, expect, it } from 'vitest'
import { REPLY_MS } from '../../../src/core/jobs/controls.ts'
import { CliSandbox, until } from '../../cli/support.ts'
import { storeHistory } from '../../support/jobs/jobs.ts'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { expectAccessible, see, useBrowser, visit } from './browser.ts'

const YEAR = new Date().getUTCFullYear() - 1
const TICK = Date.UTC(YEAR, 0)
/** Its only tick has passed, so no other can run during a test. */
const TIMING = { timezone: 'UTC', cron: `0 0 0 1 1 * ${YEAR}` }
const ROW = { schedule: TIMING, row: { family: 'report' } }
const open = useBrowser()
let server: RunningServer
let sandbox: CliSandbox
let holdfast: Holdfast
let ran: string[]
let serial = 0

beforeAll(async () => {
  server = await startServer()
})
afterAll(() => server.stop())
beforeEach(async () => {
  sandbox = new CliSandbox()
  sandbox.url = `${server.url}/0?requestTimeoutMs=60000&namespace=n${serial++}`
  holdfast = await connect(sandbox.url, { ttlMs: 600_000 })
  ran = []
})
afterEach(async () => {
  await holdfast.close()
  sandbox.dispose()
})

function serve(...flags: string[]): Promise<string> {
  const run = sandbox.holdfast(['ui', '--interval=300ms', ...flags])
  return until(() => /http:\S+/.exec(run.out)?.[0], { what: 'the link' })
}

async function fail(
  ids: readonly string[],
  startedAt = Date.now() - 60_000,
  outcome = 'failed',
): Promise<void> {
  for (const id of ids) {
    const error = `<img src=x> 503 from https://mail.test/${id}?token=hunter2`
    const run = { tick: TICK, attempt: 1, startedAt, durationMs: 1, host: 'a', pid: 1, fence: 1 }
    const runs = [{ ...run, outcome, error }]
    await storeHistory(holdfast, `report:${id}`, { ...ROW, cursor: TICK, runs })
  }
}

function startWorker(ids: readonly string[]): void {
  const list = () => ids.map((id) => ({ id, ...TIMING }))
  scheduleEach(holdfast, 'report', { list }, ({ row, tick }) => ran.push(`${row.id} ${+tick}`))
}

async function expectOneReport(ids: readonly string[]): Promise<void> {
  const isSettled = async () =>
    (await holdfast.jobs())
      .filter(({ name }) => ids.includes(name.replace('report:', '')))
      .every(({ runs, requested }) => runs[0]?.outcome === 'succeeded' && requested.length === 0)
  await until(isSettled, { what: 'the reports', timeoutMs: 120_000 })
  expect(ran.toSorted()).toEqual(ids.map((id) => `${id} ${TICK}`).sort())
}

const isDeferred = async () => (await holdfast.status()).deferredFamilies !== undefined
const banner = (page: Page): Locator => page.getByRole('region', { name: 'Deferred families' })

/** Opens the dialog. The result confirms it, and resolves to the reply, which must have the focus. */
async function prepare(page: Page, label: string): Promise<() => Promise<string>> {
  await page
    .getByRole('button', { name: `${label}…` })
    .first()
    .click()
  return async () => {
    await page.getByRole('dialog').getByRole('button', { name: label }).click()
    await page.locator('dialog').waitFor({ state: 'detached' })
    return await page.locator('[role=status]:focus').innerText()
  }
}

async function press(page: Page, label: string): Promise<string> {
  return await (await prepare(page, label))()
}

it('leads through an outage: defer, rerun, resume', async () => {
  await fail(['a', 'b', 'c'])
  await fail(['old'], Date.now() - 27 * 86_400_000)
  const page = await open(await serve('--allow-job-control'))
  await see(page, /4 jobs failed.*report: 0 reruns waiting.*4 × <img src=x> 503.*token=…/, '.card')
  expect(await page.locator('main img').count()).toBe(0)
  expect(await page.content()).not.toContain('hunter2')

  expect(await press(page, 'Defer family')).toContain('The family is now deferred.')
  await see(page, /Family deferred · for \d.*report/, '.deferrals')
  startWorker(['a', 'b', 'c', 'old'])
  await prepare(page, 'Resume family')
  await see(page, /3 jobs have failed.*defer, rerun, resume/, 'dialog')
  await page.getByRole('button', { name: 'Cancel' }).click()

  const confirm = await prepare(page, 'Rerun failed ticks')
  await see(
    page,
    /latest failure of each job since \w+ \d+.*\d\d:\d\d:\d\d.*\(3 jobs\).*1 older failure/,
    'dialog',
  )
  expect(await confirm()).toMatch(/3 of 4 jobs\. The runs start when the family is resumed/)
  await see(page, /3 reruns waiting.*The reruns are requested.*resume the family/, '.card')
  expect(await page.locator('.remedy').getByRole('button').count()).toBe(0)
  const resume = await prepare(page, 'Resume family')
  expect([await page.locator('.caution').count(), ran]).toEqual([0, []])
  expect(await resume()).toContain('The family is resumed')
  await banner(page).waitFor({ state: 'detached' })
  await expectOneReport(['a', 'b', 'c'])
})

it('asks for a check before every way to rerun interrupted runs', async () => {
  const caution = /Check what the run left incomplete in 2 jobs/
  await fail(['a', 'b'], undefined, 'interrupted')
  const link = await serve('--allow-job-control')
  const overview = await open(link)
  await see(overview, caution, '.remedy')
  const jobs = await open(`${link}#/jobs?group=report`)
  await see(jobs, caution, '.card .notice')
  await holdfast.deferFamily('report')
  await see(jobs, caution, '.deferrals')
  await prepare(jobs, 'Rerun failed ticks')
  await see(jobs, caution, 'dialog')
})

it('shows a viewer the commands of status, each for as long as it is a next step', async () => {
  await fail(['a', 'b'])
  await holdfast.deferFamily('report')
  const page = await open(await serve())
  const printed = (await sandbox.runInProcess(['status'])).out.match(/holdfast jobs .*-family .*/g)
  const [rerun, resume] = new Set(printed)
  expect(resume).toContain('--resume-family report --if-deferred-at')
  const commands = () => page.locator('.command').allInnerTexts()
  await see(page, 'as the overview says. Then resume it', '.deferrals')
  expect(await commands()).toEqual([resume, rerun])
  await expectAccessible(page, 'the commands of a deferred family')

  await holdfast.retryFamily('report', { since: 0 })
  await see(page, 'The reruns are requested', '.remedy')
  await see(page, 'When the cause is fixed, resume it', '.deferrals')
  expect(await commands()).toEqual([resume])
})

it('offers no rerun of failures from weeks before a deferral', async () => {
  await fail(['a', 'b'], Date.now() - 27 * 86_400_000)
  await holdfast.deferFamily('report')
  const page = await open(await serve('--allow-job-control'))
  await see(page, 'over a week before the deferral', '.remedy')
  expect(await page.getByRole('button', { name: 'Rerun failed ticks' }).count()).toBe(0)
  await prepare(page, 'Resume family')
  expect(await page.locator('.caution').count()).toBe(0)
})

it('runs each tick once if two operators confirm every step at once', async () => {
  const ids = Array.from({ length: 70 }, (_, n) => `${n}`)
  await fail(ids)
  startWorker(ids)
  const link = await serve('--allow-job-control')
  const pages = [await open(link), await open(`${link}#/jobs?group=report`)]
  const pressBoth = async (label: string): Promise<string> => {
    const confirms = await Promise.all(pages.map((page) => prepare(page, label)))
    return (await Promise.all(confirms.map((confirm) => confirm()))).sort().join('\n')
  }
  expect(await pressBoth('Defer family')).toMatch(/is now deferred.*was already deferred/s)
  for (const page of pages) await banner(page).waitFor()
  expect(await pressBoth('Rerun failed ticks')).toContain('Requested a rerun of 70 of 70 jobs')
  expect(await press(pages[0]!, 'Rerun failed ticks')).toContain('70 of 70 jobs')
  expect(await pressBoth('Resume family')).toMatch(/is resumed.*was not deferred/s)
  await expectOneReport(ids)
})

it('changes nothing if a dialog is confirmed late', async () => {
  await fail(['a', 'b'])
  const link = await serve('--allow-job-control')
  const lateDeferral = await prepare(await open(link), 'Defer family')
  await holdfast.deferFamily('report')
  const page = await open(link)
  const lateResumption = await prepare(page, 'Resume family')
  await expectAccessible(page, 'resuming a family')
  const lateRerun = await prepare(await open(link), 'Rerun failed ticks')

  await holdfast.resumeFamily('report')
  expect(await lateDeferral()).toMatch(/has been resumed since.*Nothing was changed/)
  expect(await isDeferred()).toBe(false)

  await holdfast.deferFamily('report')
  await holdfast.retryFamily('report', { since: 0 })
  startWorker(['a', 'b'])
  expect(await lateResumption()).toMatch(/deferred again.*Nothing was changed/)
  expect([await isDeferred(), ran]).toEqual([true, []])
  await expectAccessible(page, 'a deferred family')

  await holdfast.resumeFamily('report')
  await expectOneReport(['a', 'b'])
  expect(await lateRerun()).toContain('Nothing was changed')
  await expectOneReport(['a', 'b'])
})

it('shows the progress of a long rerun, and completes it after an error', async () => {
  const ids = Array.from({ length: 1100 }, (_, n) => `${n}`)
  await fail(ids)
  const page = await open(await serve('--allow-job-control'))
  await page.route(/resource=retry-family/, (route) =>
    new URL(route.request().url()).searchParams.get('after') ? route.abort() : route.continue(),
  )
  const confirm = await prepare(page, 'Rerun failed ticks')
  await page.getByRole('dialog').getByRole('button', { name: 'Rerun failed ticks' }).click()
  await see(page, /Checked [\d,]+ of 1,100 jobs.*Confirm again for the rest/, 'dialog')
  await expectAccessible(page, 'a long rerun')
  await page.unrouteAll()
  expect(await confirm()).toContain('Requested a rerun of 1100 of 1100 jobs')
  await page.close()
  startWorker(ids)
  await expectOneReport(ids)
})

it.each([[[]], [['--allow-force-release']], [['--allow-job-control', 'report:1']]])(
  'shows a deferral, but has no controls of the family with %j',

  async (flags) => {
    await fail(['10', '11', '20'])
    await holdfast.deferFamily('report')
    const page = await open(await serve(...flags))
    await see(page, 'Family deferred', '.deferrals')
    if (flags.length < 2) await see(page, '--retry-family report --since', '.command')
    const buttons = page.getByRole('button', { name: /family|Rerun failed ticks/ })
    expect(await buttons.count()).toBe(0)
    for (const action of ['resume-family', 'retry-family', 'defer-family']) {
      const query = `&resource=${action}&name=report&since=${TICK}`
      const post = `fetch(location.search + '${query}', { method: 'POST' })`
      expect(await page.evaluate(`${post}.then((reply) => reply.status)`), action).toBe(403)
    }
    expect(await isDeferred()).toBe(true)
    expect((await holdfast.jobs()).flatMap(({ requested }) => requested)).toEqual([])
  },
)

it('sends one report if "Run now" is pressed for a tick that waits', async () => {
  await storeHistory(holdfast, 'report:a', { ...ROW, cursor: TICK - 1, nextTick: TICK })
  await holdfast.deferFamily('report')
  startWorker(['a'])
  const link = `${await serve('--allow-job-control')}#/jobs/report:a`
  const page = await open(link)
  const confirmLate = await prepare(await open(link), 'Run now')
  await see(page, 'Deferred', '.heading')
  const confirm = await prepare(page, 'Run now')
  await see(page, /only when its family is resumed.*runs the latest tick that is due/, 'dialog')
  expect(await confirm()).toContain('family is resumed')
  await press(page, 'Run now')
  await see(page, /has not started yet.*waits until the family is resumed/, '.notice')
  expect((await holdfast.job('report:a'))?.requested).toMatchObject([{ tick: TICK }])

  await press(page, 'Resume family')
  await expectOneReport(['a'])
  expect(await confirmLate()).toContain('Nothing was changed')
  await expectOneReport(['a'])
})

it('sends one report if a tick becomes due while "Run now" awaits confirmation', async () => {
  await storeHistory(holdfast, 'report:a', { ...ROW, cursor: TICK - 1 })
  const page = await open(`${await serve('--allow-job-control')}#/jobs/report:a`)
  const confirm = await prepare(page, 'Run now')
  await see(page, 'Its schedule does not move', 'dialog')
  const row = { family: 'report', graceMs: 3 * 365 * 86_400_000 }
  await storeHistory(holdfast, 'report:a', { ...ROW, row, cursor: TICK - 1, nextTick: TICK })
  await see(page, 'Due since', 'dialog')
  const reply = confirm()
  await until(async () => (await holdfast.job('report:a'))?.requested[0], { what: 'the request' })
  expect(await holdfast.job('report:a')).toMatchObject({ overdue: false })
  startWorker(['a'])
  await reply
  await expectOneReport(['a'])
})

it('shows an ignored deferral in red, until the family is deferred again', async () => {
  await fail(['a'])
  await holdfast.deferFamily('report')
  // An earlier run could have been claimed before the deferral.
  const startedAt = Date.now() + REPLY_MS + 1
  const page = await open(await serve('--allow-job-control'))
  await until(() => Date.now() > startedAt, { what: 'the time of the run', timeoutMs: 60_000 })
  await fail(['a'], startedAt)
  await see(page, 'Deferral ignored', '.deferrals .danger')
  const problem = page.locator('.card .danger', { hasText: 'Deferral ignored' })
  expect(await problem.innerText()).toContain('"report" is deferred, but')
  expect(await problem.getByRole('link').count()).toBe(0)
  await expectAccessible(page, 'an ignored deferral')

  await visit(page, 'Jobs')
  await see(page, /report:a.*Deferred/, 'tr')
  expect(await press(page, 'Defer family')).toContain('was already deferred')
  await see(page, 'Family deferred', '.deferrals .warning')
})
