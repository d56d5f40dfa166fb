// @module-tag ecosystem
// @module-tag chromium
/** Each statement says what it is about, and each page leads to the next step. */
import type { Holdfast } from 'holdfast'
import { schedule as scheduleFromSource } from 'holdfast/schedule'
import type { ServeUiOptions } from 'holdfast/ui'
import type { Page } from 'playwright-core'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { until } from '../../cli/support.ts'
import { JobCluster, storeHistory, warningsOf } from '../../support/jobs/jobs.ts'
import { expectAccessible, forceRelease, press, see, useBrowser } from './browser.ts'
import { createHoldfast, memory, schedule, scheduleEach, serve } from './built.ts'

const YEARLY = { cron: '0 0 1 1 *', timezone: 'UTC' }
const HOUR_MS = 3_600_000
const open = useBrowser()
let holdfast: Holdfast

beforeEach(() => {
  holdfast = createHoldfast({ engine: memory(), ttlMs: 600_000 })
})
afterEach(() => holdfast.close())

const nothing = () => {}
const fail = () => Promise.reject(new Error('down'))
const text = (page: Page, selector = 'main') => page.locator(selector).innerText()
const reruns = (page: Page) => page.getByRole('button', { name: /Rerun/ }).count()

async function show(hash: string, options?: ServeUiOptions): Promise<Page> {
  return await open(`${await serve(holdfast, options)}#/${hash}`)
}

async function block(name: string): Promise<number> {
  const { fence } = await holdfast.mutex(name).acquire()
  holdfast.mutex(name).acquire().catch(nothing)
  return fence
}

/** An even time, as that of a tick. That of a requested run is odd. */
function hoursAgo(hours: number): number {
  return Math.floor(Date.now() / 1000) * 1000 - hours * HOUR_MS
}

/** Stores runs, newest first. By default, a run has failed and started at its tick. */
async function storeRuns(name: string, ...runs: { tick: number; [field: string]: unknown }[]) {
  const usual = { attempt: 1, durationMs: 5, host: 'a', pid: 1, fence: 1, outcome: 'failed' }
  await storeHistory(holdfast as never, name, {
    schedule: YEARLY,
    runs: runs.map((run) => ({ ...usual, startedAt: run.tick, ...run })),
  })
}

it('shows no failure once a retry has succeeded after a failed "Run now"', async () => {
  const tick = hoursAgo(3)
  const retry = { tick, attempt: 2, startedAt: hoursAgo(1), outcome: 'succeeded' }
  await storeRuns('sync', retry, { tick: hoursAgo(2) + 1, manual: true }, { tick })
  const page = await show('jobs/sync')
  await see(page, 'Succeeded', '.heading')
  expect(await text(page)).not.toMatch(/Job failed|failure|Rerun failed tick/)
})

it('does not call a job succeeded if only an earlier tick was repaired', async () => {
  const [first, second] = [hoursAgo(3), hoursAgo(2)]
  const repair = { tick: first, attempt: 2, startedAt: hoursAgo(1), outcome: 'succeeded' }
  await storeRuns('sync', repair, { tick: second, error: 'down' }, { tick: first, error: 'down' })
  const page = await show('jobs/sync')
  await see(page, 'Job failed')
  expect(await text(page, '.heading .badges')).toBe('Failed')
  expect(await text(page)).toMatch(/1 failure that the last success, .* ago, did not repair/)
})

it('offers no rerun of a tick while another attempt at it is running', async () => {
  const running = Promise.withResolvers<void>()
  const work = [fail, () => running.promise]
  schedule(holdfast, 'sync', { manual: true, onError: nothing }, () => work.shift()?.())
  await until(() => holdfast.job('sync'), { what: 'the job' })
  await holdfast.runJob('sync')
  const page = await show('jobs/sync')
  await press(page, 'Rerun failed tick')
  await see(page, 'Running for')
  expect(await reruns(page)).toBe(0)
  running.resolve()
})

it('says that an interrupted run has returned, and offers no rerun of it', async () => {
  const running = Promise.withResolvers<void>()
  const options = { manual: true, retries: 1, retryDelayMs: HOUR_MS, onError: nothing } as const
  const cluster = new JobCluster()
  const { clock, observer } = cluster
  const worker = cluster.machine({ plan: [{ fromMs: 20_000, untilMs: 60_000, refuse: 1 }] })
  scheduleFromSource(warningsOf(worker, []), 'sync', options, () => running.promise)
  await clock.advance(1000)
  await observer.runJob('sync', { timeoutMs: 0 })
  await clock.advance(90_000)
  running.resolve()
  await clock.advance(1000)
  const page = await open(`${await serve(observer)}#/jobs/sync`)
  await see(page, 'Interrupted, but returned', '.heading')
  await see(page, 'returned without an error', '.notice')
  await see(page, 'A retry is pending')
  expect(await text(page)).not.toMatch(/rerun/i)
  await expectAccessible(page, 'a run that has returned')
  await page.goto(page.url().replace('jobs/sync', ''))
  await see(page, /1 problem.*returned without an error/)
  expect(await text(page)).not.toMatch(/rerun/i)
})

it('leaves a run that has returned out of the rerun of its family', async () => {
  const run = { tick: hoursAgo(1), startedAt: hoursAgo(1), attempt: 1, durationMs: 5, error: 'x' }
  const ends = [{ outcome: 'interrupted', returned: true }, { outcome: 'failed' }]
  const store = (id: number) => {
    const fields = { row: { family: 'report' }, runs: [{ ...run, ...ends[id] }] }
    return storeHistory(holdfast as never, `report:${id}`, fields)
  }
  await store(0)
  const page = await show('jobs?group=report')
  await see(page, '1 job failed')
  expect(await reruns(page)).toBe(0)

  await store(1)
  await page.getByRole('button', { name: /Rerun/ }).click()
  await see(page, /\(1 job\).*1 job whose function has returned/, 'dialog')
  await page.getByRole('dialog').getByRole('button', { name: /Rerun/ }).click()
  await see(page, /1 of 2 jobs.*because the function has returned/, '[role=status]')
  expect((await holdfast.jobs()).map(({ requested }) => requested.length)).toEqual([0, 1])
})

it('lists two pending retries once, in order, each with its tick or request', async () => {
  const retry = { retries: 1, error: 'down' }
  await storeRuns(
    'sync',
    { ...retry, tick: hoursAgo(1) + 1, manual: true, retryDelayMs: 5 * HOUR_MS },
    { ...retry, tick: hoursAgo(2), retryDelayMs: 4 * HOUR_MS },
  )
  const page = await show('jobs/sync')
  await see(page, 'A retry is pending')
  expect((await text(page)).match(/Attempt 2 of 2.*/g)).toEqual([
    expect.stringMatching(/is due in [12] h.*for the tick of/),
    expect.stringMatching(/is due in [34] h.*for the run that was requested on.*rerun replaces/),
  ])
  await page.goto(page.url().replace('jobs/sync', ''))
  await see(page, /Attempt 2 of 2 is due in [34] h.*for the run that was requested on/)
})

it('names the lock that it has released, and withdraws that result later', async () => {
  await block('ledger')
  const page = await show('', { longWaitMs: 1 })
  await page.clock.install()
  await page.reload()
  await forceRelease(page)
  expect(await text(page, '[role=status]:not(:empty)')).toContain('ledger')
  await page.clock.fastForward(60_000)
  await page.getByText('Lease released').waitFor({ state: 'detached' })
})

it('does not say that a lease has ended if it may still return', async () => {
  await block('ledger')
  const page = await show('locks/ledger')
  const json = { released: false, recoveryMs: 5000 }
  await page.route(/resource=release/, (route) => route.fulfill({ json }))
  await press(page, 'Force release')
  await see(page, /The lease may return.*release it again/, '[role=status]')
})

it('has advice and a command on the page of a stuck lock, even if it is read-only', async () => {
  const fence = await block('ledger')
  const page = await show('locks/ledger', { allowForceRelease: false, longWaitMs: 1 })
  await see(page, new RegExp(`Next step.*restart it.*--fence ${fence} ledger`), '.notice')
  await see(page, '--allow-force-release')
  await expectAccessible(page, 'a stuck lock')
})

it('searches the locks if / is pressed on the overview, and shows a blank name', async () => {
  for (const name of [' ', 'ledger']) await holdfast.mutex(name).acquire()
  const page = await show('')
  await see(page, 'No problems found')
  await page.keyboard.press('/')
  await page.locator('input[type=search]:focus').waitFor()
  expect(await page.locator('td .name').allTextContents()).toEqual(['\\u{20}', 'ledger'])
  await page.keyboard.type('led')
  await see(page, 'ledger', 'tr:only-child')
})

it('ends a long cause after a word, and links a single failing tenant to its family', async () => {
  const options = { list: () => [{ id: 1, ...YEARLY }], onError: nothing }
  scheduleEach(holdfast, 'report', options, () => Promise.reject(new Error('upstream '.repeat(99))))
  await until(() => holdfast.job('report:1'), { what: 'the row' })
  await holdfast.runJob('report:1')
  const page = await show('')
  await see(page, /upstream upstream…$/, 'dd')
  await page.getByRole('link', { name: 'report', exact: true }).click()
  await see(page, 'Family report')
})

it('charts no duration if no run has one', async () => {
  await storeRuns('sync', { tick: hoursAgo(1), outcome: 'interrupted', durationMs: undefined })
  const page = await show('jobs/sync')
  await see(page, 'No duration recorded', '.chart')
  await page.getByRole('img', { name: '1 interrupted', exact: true }).waitFor()
})

it('keeps the focus on the button of a confirmation that has failed', async () => {
  await block('ledger')
  const page = await show('locks/ledger')
  const reply = Promise.withResolvers<void>()
  await page.route(/resource=release/, (route) => reply.promise.then(() => route.abort()))
  await page.getByRole('button', { name: 'Force release…' }).click()
  await page.getByRole('dialog').getByRole('button', { name: 'Force release' }).press('Enter')
  await see(page, 'Waiting…', 'button:focus')
  reply.resolve()
  await see(page, 'did not confirm', 'dialog')
  await see(page, /^Force release$/, 'button:focus')
})

it('has controls that a finger can hit on a phone', async () => {
  await block('ledger')
  await storeRuns('sync', { tick: hoursAgo(1), error: 'down' })
  const page = await show('', { longWaitMs: 1 })
  await page.setViewportSize({ width: 360, height: 800 })
  const pages = { '': 'Job failed', locks: 'ungrouped', jobs: 'Next due', 'jobs/sync': 'Rerun…' }
  for (const [path, content] of Object.entries(pages)) {
    await page.goto(page.url().replace(/#.*/, `#/${path}`))
    await see(page, content)
    const small = await page.evaluate(`[...document.querySelectorAll('button, select, input')]
      .filter((each) => each.offsetHeight < 44).map((each) => each.outerHTML)`)
    expect(small, path).toEqual([])
  }
})
