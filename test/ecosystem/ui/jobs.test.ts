// @module-tag ecosystem
// @module-tag chromium
// @module-tag redis
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { connect, type Holdfast } from 'holdfast'
import { runTick, schedule } from 'holdfast/schedule'
import type { Page } from 'playwright-core'
import { afterAll, afterEach, beforeAll, beforeEach, expect, it } from 'vitest'
import { TRIGGER_ADVICE } from '../../../src/core/status/advice.ts'
import { CliSandbox, type Run, root, until } from '../../cli/support.ts'
import { storeHistory } from '../../support/jobs/jobs.ts'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { expectAccessible, press, see, useBrowser, visit } from './browser.ts'

const open = useBrowser()
let server: RunningServer
let sandbox: CliSandbox
let holdfast: Holdfast
let replicas: Run[]
let serial = 0

beforeAll(async () => {
  server = await startServer()
})
afterAll(() => server.stop())
beforeEach(async () => {
  const url = `${server.url}/${serial++}?requestTimeoutMs=60000`
  sandbox = new CliSandbox()
  sandbox.url = url
  holdfast = await connect(url)
  const worker = join(root, 'test/cli/job-worker.mjs')
  replicas = [1, 2].map(() => sandbox.run(process.execPath, [worker, url]))
  await until(async () => (await holdfast.jobs()).length === 2, { what: 'both jobs' })
})
afterEach(async () => {
  await holdfast.close()
  sandbox.dispose()
})

const report = async (prefix: string) => (await holdfast.jobs({ prefix }))[0]!
const starts = () => replicas.flatMap(({ out }) => out.match(/invoices \d+/g) ?? [])

async function openJob(name: string, ...flags: string[]): Promise<Page> {
  const run = sandbox.holdfast(['ui', '--interval=300ms', ...flags])
  const link = await until(() => /http:\S+/.exec(run.out)?.[0], { what: 'the link' })
  return await open(`${link}#/jobs/${name}`, { timezoneId: 'America/New_York' })
}

it('runs a job, shows its failure as text, and reruns the failed tick', async () => {
  for (const file of ['slow', 'broken']) writeFileSync(sandbox.file(file), '')
  const page = await openJob('invoices', '--allow-job-control')
  await see(page, /At 02:30, Monday through Friday.*\(Asia\/Tokyo\)/, '.heading')
  await see(page, /Jan 1, 2999, 02:30:00 GMT\+9\s*Dec 31, 2998, 12:30:00 EST/, 'tr')
  expect(await page.getByRole('table', { name: 'Next ticks' }).locator('tr').count()).toBe(6)

  await press(page, 'Run now', 'Cancel')
  expect([(await report('invoices')).requested, starts()]).toEqual([[], []])
  await press(page, 'Run now')
  await see(page, /Running for [\d.]+ s/)
  await see(page, /Running\s*Manual.*\d s$/, 'tr')

  rmSync(sandbox.file('slow'))
  await see(page, 'Last failure')
  const failure = await page.locator('.card > .failure').innerText()
  expect(failure).toContain(
    'TypeError: <img src=x onerror=alert(1)> was refused\nby https://api.example/?to=a@b.example',
  )
  expect(failure).toMatch(/at sendInvoices.*Caused by AggregateError.*ECONNREFUSED.*api_key=…/s)
  await page.getByRole('img', { name: '1 failed' }).waitFor()
  await page.locator('summary').click()
  expect(await page.locator('main img').count()).toBe(0)
  expect(await page.content()).not.toContain('hunter2')
  await expectAccessible(page, 'a failed job')
  await page.setViewportSize({ width: 390, height: 800 })
  const top = async (name: string) => (await page.getByRole('table', { name }).boundingBox())!.y
  expect(await top('Last runs'), 'on a phone').toBeLessThan(await top('Next ticks'))

  rmSync(sandbox.file('broken'))
  await press(page, 'Rerun failed tick')
  await page.getByRole('img', { name: '1 succeeded, 1 failed' }).waitFor()
  const { tick } = (await report('invoices')).runs[1]!
  expect(starts()).toEqual([`invoices ${tick}`, `invoices ${tick}`])
  expect(await page.getByText(/Last failure|Rerun failed tick/).count()).toBe(0)
})

it('pauses every replica, and resumes', { tags: ['full'] }, async () => {
  const page = await openJob('heartbeat', '--allow-job-control')
  await press(page, 'Pause job')
  await see(page, 'The job is now paused', '[role=status]')
  await see(page, 'Paused for')
  const skipped = async () =>
    (await report('heartbeat')).skipped.find(({ reason }) => reason === 'paused')
  await visit(page, 'Overview')
  await see(page, 'No problems found')
  await see(page, /1 paused job.*heartbeat/, '.card')
  await page.goBack()
  await until(skipped, { what: 'skipped ticks' })

  await press(page, 'Resume job')
  await see(page, 'The job was paused', 'td')
  const { from, to } = (await skipped())!
  const ticks = async () => (await report('heartbeat')).runs.map(({ tick }) => tick)
  await until(async () => (await ticks()).some((tick) => tick > to), { what: 'a later run' })
  expect((await ticks()).filter((tick) => tick >= from && tick <= to)).toEqual([])
  await visit(page, 'Timeline')
  await see(page, /Resume job.*Pause job/, '.events')
})

it('shows what is pending, reruns an earlier tick, and cancels the rest', {
  tags: ['full'],
}, async () => {
  let isBroken = true
  const options = { manual: true, retries: 1, retryDelayMs: 3_600_000, onError() {} } as const
  const job = schedule(holdfast, 'export', options, () => {
    if (isBroken) throw new Error('no disk')
  })
  await until(() => report('export'), { what: 'the job' })
  const { run: first } = await holdfast.runJob('export')
  await holdfast.runJob('export')
  await until(async () => (await report('export')).pendingRetries.length === 2, { what: 'retries' })
  isBroken = false

  const page = await openJob('export', '--allow-job-control')
  await see(page, /A retry is pending.*Attempt 2 .* is due in (59 min|1 h)/)
  await visit(page, 'Jobs')
  await page.getByLabel('State').selectOption('pending')
  await see(page, /^export.*Retry in (59 min|1 h)[^a-r]*no disk$/, 'tbody')
  await page.getByLabel('State').selectOption('paused')
  await see(page, 'No matching jobs')
  expect(new URL(page.url()).hash).toBe('#/jobs?filter=paused')
  await page.goBack()
  await see(page, /^export.*no disk$/, 'tbody:not(:has(tr:nth-child(3)))')
  await page.goForward()
  await page.reload()
  await see(page, 'No matching jobs')
  await visit(page, 'Jobs')
  await see(page, 'heartbeat', 'tr')
  await page.getByRole('searchbox').pressSequentially('exp')
  await see(page, /^export.*no disk$/, 'tbody:not(:has(tr:nth-child(3)))')
  await page.goBack()
  await see(page, 'heartbeat', 'tr')
  await page.getByRole('link', { name: 'export' }).click()

  await page.getByRole('button', { name: 'Rerun the tick of' }).last().click()
  await see(page, /A pending retry.*even if this run succeeds/, 'dialog')
  await page.getByRole('dialog').getByRole('button', { name: 'Rerun failed tick' }).click()
  await see(page, 'Succeeded', 'tr')
  expect((await report('export')).runs[0]).toMatchObject({ tick: first?.tick, attempt: 2 })
  await press(page, 'Cancel pending runs')
  await see(page, 'The pending runs were cancelled', '[role=status]')
  await page.getByText('A retry is pending').waitFor({ state: 'detached' })
  await job.stop()
})

it('stops only the run that the operator saw, and only with the permission', {
  tags: ['full'],
}, async () => {
  let finish = (): void => {}
  const signals: AbortSignal[] = []
  const job = schedule(holdfast, 'export', { manual: true, onError() {} }, ({ signal }) => {
    signals.push(signal)
    return new Promise<void>((resolve) => {
      finish = resolve
      signal.addEventListener('abort', () => resolve())
    })
  })
  await until(() => report('export'), { what: 'the job' })
  await holdfast.runJob('export')
  const restricted = await openJob('export', '--allow-job-control')
  await see(restricted, /Running for.*--allow-force-release/, '.notice')
  expect(await restricted.getByRole('button', { name: 'Stop run' }).count()).toBe(0)
  await restricted.close()

  const page = await openJob('export', '--allow-force-release')
  await page.getByRole('button', { name: 'Stop run…' }).click()
  await see(page, 'can overlap with the next run', 'dialog')
  await expectAccessible(page, 'stopping a run')
  finish()
  await holdfast.runJob('export')
  await see(page, /Running.*Succeeded/, 'tbody')
  await page.getByRole('dialog').getByRole('button', { name: 'Stop run' }).click()
  await see(page, 'Nothing was released', '[role=status]')
  expect((await report('export')).runs[0]?.outcome).toBe('running')

  await press(page, 'Stop run')
  await see(page, 'Interrupted', '.heading')
  await until(() => signals[1]?.aborted, { what: 'the notification of the run' })
  await job.stop()
})

it('says that a request waits for an external trigger', { tags: ['full'] }, async () => {
  await runTick(holdfast, 'backup', { cron: '* * * * *' }, () => {})
  const page = await openJob('backup', '--allow-job-control')
  await page.getByRole('button', { name: 'Run now…' }).click()
  await see(page, TRIGGER_ADVICE, 'dialog')
  await page.getByRole('dialog').getByRole('button', { name: 'Run now' }).click()
  await see(page, 'trigger', '[role=status]')
  await see(page, TRIGGER_ADVICE, '.card .notice')
})

it('shows no success beside an overdue job', { tags: ['full'] }, async () => {
  await runTick(holdfast, 'backup', { cron: '* * * * *' }, () => {})
  const page = await openJob('backup')
  await see(page, 'Succeeded', '.heading')
  await page.route(/resource=/, async (route) => {
    const response = await route.fetch()
    const body = (await response.text()).replace('"overdue":false', '"overdue":true')
    await route.fulfill({ response, body })
  })
  await see(page, /^Overdue$/, '.badges')
  await page.unrouteAll({ behavior: 'ignoreErrors' })
})

it('says if no process runs the job', { tags: ['full'] }, async () => {
  for (const replica of replicas) replica.kill('SIGKILL')
  const page = await openJob('invoices', '--allow-job-control')
  // A replica may have died while it held the lock to register the job.
  await holdfast.forceRelease('invoices')
  await press(page, 'Run now')
  await see(page, 'No process has started the run', '[role=status]')
  await see(page, 'A requested run has not started yet')
})

it.each([[[]], [['--allow-force-release']]])(
  'has no job controls with %j',
  { tags: ['full'] },
  async (flags) => {
    const page = await openJob('heartbeat', ...flags)
    await see(page, 'Last runs')
    expect(await page.locator('main button').count()).toBe(0)
    const pause = `fetch(location.search + '&resource=pause&name=heartbeat', { method: 'POST' })`
    expect(await page.evaluate(`${pause}.then((reply) => reply.text())`)).toContain(
      'does not allow',
    )
    expect((await report('heartbeat')).paused).toBe(false)
  },
)

it('shows jobs with an outcome or a timing that only a later version knows', async () => {
  const run = { tick: 1, attempt: 1, startedAt: Date.now(), durationMs: 5, host: 'a', pid: 1 }
  const runs = ['postponed', 'constructor', 'succeeded'].map((outcome) => ({ ...run, outcome }))
  await storeHistory(holdfast, 'new-outcome', {
    runs: runs.map((each, tick) => ({ ...each, tick })),
  })
  const nextTick = Date.now() + 3_600_000
  await storeHistory(holdfast, 'new-timing', { schedule: { rrule: 'FREQ=DAILY' }, nextTick })
  await storeHistory(holdfast, 'new-cron', {
    schedule: { cron: '@sunrise', timezone: 'Mars/Olympus' },
    nextTick,
  })

  const page = await openJob('invoices')
  await visit(page, 'Jobs')
  await see(page, /new-outcome.*postponed/, 'tr')
  await see(page, 'invoices', 'tr')
  await page.getByRole('link', { name: 'new-outcome' }).click()
  await page.getByRole('img', { name: '1 succeeded, 1 constructor, 1 postponed' }).waitFor()
  const schedules = { 'new-timing': 'Unknown schedule', 'new-cron': '@sunrise' }
  for (const [name, text] of Object.entries(schedules)) {
    await visit(page, 'Jobs')
    await see(page, new RegExp(`${name}.*${text}`), 'tr')
    await page.getByRole('link', { name }).click()
    await see(page, text, '.heading')
    await see(page, 'Next ticks')
  }
})

it('starts one run if the operator confirms again after a lost reply', async () => {
  const page = await openJob('invoices', '--allow-job-control')
  await page.route(
    /resource=run-now/,
    async (route) => {
      await route.fetch()
      await route.fulfill({ status: 502, body: 'Bad Gateway' })
    },
    { times: 1 },
  )
  const hasEnded = async () => (await report('invoices')).runs[0]?.outcome === 'succeeded'
  await page.getByRole('button', { name: 'Run now…' }).click()
  const confirm = page.getByRole('dialog').getByRole('button', { name: 'Run now' })
  await confirm.click()
  await see(page, /502|Bad Gateway/, 'dialog')
  await until(hasEnded, { what: 'the run to end' })
  await confirm.click()
  await see(page, 'The run has started')
  expect(await report('invoices')).toMatchObject({ runs: [{ manual: true }], requested: [] })

  await press(page, 'Run now')
  await until(() => starts().length === 2, { what: 'the run of a new dialog' })
})
