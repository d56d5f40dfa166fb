// @module-tag full
// @module-tag ecosystem
// @module-tag chromium
// @module-tag redis
/** The page shows no old data as current, invents no event, and points at the real cause. */
import type { Holdfast } from 'holdfast'
import { schedule as scheduleFromSource } from 'holdfast/schedule'
import { SimulatedClock } from 'holdfast/testing'
import type { ServeUiOptions } from 'holdfast/ui'
import type { Page } from 'playwright-core'
import { afterAll, afterEach, beforeAll, beforeEach, expect, it, onTestFinished } from 'vitest'
import { CliSandbox, until } from '../../cli/support.ts'
import { JobCluster, storeHistory, warningsOf } from '../../support/jobs/jobs.ts'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { expectAccessible, forceRelease, press, see, useBrowser, visit } from './browser.ts'
import { connect, createHoldfast, memory, schedule, scheduleEach, serve } from './built.ts'

const LONG_TIMEOUTS = { ttlMs: 600_000, requestTimeoutMs: 60_000, commandTimeoutMs: 30_000 }
const YEARLY = { cron: '0 0 1 1 *', timezone: 'UTC' }
const open = useBrowser()
const sandbox = new CliSandbox()
let server: RunningServer
let holdfast: Holdfast
let database = -1
let testEnd: PromiseWithResolvers<void>

beforeAll(async () => {
  server = await startServer({ args: ['--databases', '32'] })
})
afterAll(async () => {
  sandbox.dispose()
  await server.stop()
})
beforeEach(async () => {
  testEnd = Promise.withResolvers()
  sandbox.url = `${server.url}/${++database}?requestTimeoutMs=60000&commandTimeoutMs=30000`
  holdfast = await connect(`${server.url}/${database}`, LONG_TIMEOUTS)
})
afterEach(async () => {
  testEnd.resolve()
  await holdfast.close()
})

const nothing = () => {}
const hang = () => testEnd.promise
const start = (call: Promise<unknown>) => void call.catch(nothing)
const events = (page: Page) => page.locator('.events').innerText()

async function show(hash: string, options?: ServeUiOptions, source = holdfast): Promise<Page> {
  return await open(`${await serve(source, options)}#/${hash}`)
}

async function startCli(...flags: string[]) {
  const run = sandbox.holdfast(['ui', '--interval=100ms', ...flags])
  onTestFinished(() => void run.child.kill('SIGKILL'))
  return { run, link: await until(() => /http:\S+/.exec(run.out)?.[0], { what: 'the link' }) }
}

async function untilQueued(name: string, waiting: number): Promise<void> {
  const isQueued = async () => (await holdfast.inspect(name))?.waiting === waiting
  await until(isQueued, { what: `${waiting} waiters for ${name}` })
}

async function damage(name: string, command: 'set' | 'del'): Promise<void> {
  const script = `redis.call('select', ${database}) return redis.call(unpack(ARGV))`
  const value = command === 'set' ? ['junk'] : []
  await server.call('eval', script, 0, command, `{holdfast:${name}}~line`, ...value)
}

it('shows an outage that is shorter than the request timeout, and invents no release', async () => {
  await using own = await startServer()
  await using app = await connect(own.url, LONG_TIMEOUTS)
  await app.mutex('ledger').acquire()
  const page = await show('timeline', {}, app)
  await see(page, 'Live', '.topbar')
  await own.kill()
  await see(page, 'Engine unreachable', '[role=alert]')
  expect(await page.locator('.topbar').innerText()).not.toContain('Live')
  await own.start()
  await see(page, /Recovery started.*Engine reachable.*Engine unreachable/, '.events')
  expect(await events(page)).not.toMatch(/Released|Acquired/)
})

it('leads with the lock that has the queue, and not with an older one of its holder', async () => {
  const tenant = holdfast.semaphore('tenant:9', { capacity: 2 })
  start(tenant.run(() => tenant.run(() => holdfast.mutex('invoice:42').run(hang))))
  await untilQueued('invoice:42', 0)
  const waiters = [1, 2, 3].map(() => holdfast.mutex('invoice:42').run(nothing))
  for (const waiter of waiters) start(waiter)
  await untilQueued('invoice:42', 3)
  const page = await show('', { longHoldMs: 1 })
  await see(page, /invoice:42 has 3 waiters.*Same cause: tenant:9/, '.notice')
  const { out } = await sandbox.holdfast(['status', '--long-hold=1ms']).end()
  expect(out).toMatch(/invoice:42, held.*\n\s+3 waiters.*release .*--fence \d+ invoice:42/s)
  await forceRelease(page)
  await Promise.all(waiters)
})

it('follows a chain of waits out of the prefix, and offers no release there', async () => {
  for (const name of ['shared:db', 'unrelated']) start(holdfast.mutex(name).run(hang))
  const fenceOf = async () => (await holdfast.inspect('shared:db'))?.holders[0]?.fence
  const fence = await until(fenceOf, { what: 'the holder' })
  start(holdfast.mutex('order:1').run(() => holdfast.mutex('shared:db').run(hang)))
  await untilQueued('shared:db', 1)
  start(holdfast.mutex('order:1').run(hang))
  await untilQueued('order:1', 1)
  const page = await show('', { prefix: 'order:', longWaitMs: 1 })
  await see(page, new RegExp(`Root blockershared:db.*--fence ${fence} shared:db`), '.notice')
  expect(await page.locator('main button').count()).toBe(0)
  const { out } = await sandbox.holdfast(['status', 'order:', '--long-wait=1ms']).end()
  expect(out).toContain('root blocker: shared:db')
  expect(out).not.toContain('root blocker: order:1')

  await page.getByRole('link', { name: 'shared:db' }).first().click()
  await see(page, new RegExp(`${fence}.*Use holdfast release`), 'tr')
  expect(await page.locator('main button').count()).toBe(0)
  await page.goto(page.url().replace(/#.*/, '#/locks/unrelated'))
  await see(page, 'only names that start with "order:"', '.empty')
})

it('invents no release or acquisition while a lock is unreadable', async () => {
  await holdfast.mutex('bad').acquire()
  const page = await show('timeline')
  await see(page, 'Live', '.topbar')
  await damage('bad', 'set')
  await see(page, '1', 'nav .badge')
  await damage('bad', 'del')
  await page.locator('nav .badge').waitFor({ state: 'detached' })
  expect(await events(page)).not.toMatch(/Released|Acquired/)
  await see(page, /Readable again.*bad.*Not readable.*bad/, '.events')
})

it('keeps long holds beside a damaged key, which has a link and a next step', async () => {
  for (const name of ['bad', 'stock']) await holdfast.mutex(name).acquire()
  await damage('bad', 'set')
  const page = await show('', { longHoldMs: 1 })
  await see(page, /Long hold.*stock/, '.notice')
  const problem = page.locator('.notice', { hasText: 'Not readable' })
  expect(await problem.textContent()).toMatch(/Next step.*damaged-data\.md/)
  expect(await problem.textContent()).not.toContain('took effect')
  await expectAccessible(page, 'a damaged key')
  await problem.getByRole('link', { name: 'bad' }).click()
  await see(page, 'This lock cannot be read')
})

it('ages the sample itself while its server hangs', async () => {
  const { run, link } = await startCli()
  const page = await open(link)
  await page.clock.install()
  await page.reload()
  await see(page, 'No problems found')
  await see(page, 'Live', '.topbar')
  run.child.kill('SIGSTOP')
  // A last reply may arrive during the first step. Both together are less than a request's timeout.
  for (const _ of [1, 2]) await page.clock.runFor(7000)
  expect(await page.locator('body').innerText()).not.toMatch(/Live|No problems found/)
  run.child.kill('SIGCONT')
  await see(page, 'Live', '.topbar')
})

it('points to the new link once its server is gone, and asks only for that on the same port', async () => {
  const { run, link } = await startCli()
  const page = await open(link)
  await see(page, 'No problems found')
  run.kill('SIGINT')
  await run.end()
  await see(page, /does not respond.*If it was restarted, open the new link/, '[role=alert]')
  await see(page, /Offline · sampled .* ago/, '.topbar')
  await startCli('--port', new URL(link).port)
  await see(page, /new access token\. Open the new link/, '[role=alert]')
  expect(await page.getByRole('alert').innerText()).not.toMatch(/Reload|Retrying/)
})

it('asks for a sign-in if a login page replies with status 200', async () => {
  const page = await show('')
  await page.route(/overview/, (route) => route.fulfill({ contentType: 'text/html', body: '<p>' }))
  await see(page, 'Reload the page to sign in', '[role=alert]')
})

it('withdraws the result of a pause once another operator has resumed the job', async () => {
  schedule(holdfast, 'mail', YEARLY, nothing)
  const page = await show('jobs/mail')
  await press(page, 'Pause job')
  await see(page, /The job is now paused.*Paused for/)
  await holdfast.resumeJob('mail')
  await page.getByRole('button', { name: 'Pause job…' }).waitFor()
  expect(await page.locator('main').innerText()).not.toContain('now paused')
})

it('does not call a family both resumed and deferred while the sample is old', async () => {
  scheduleEach(holdfast, 'report', { list: () => [{ id: 1, ...YEARLY }] }, nothing)
  await until(() => holdfast.job('report:1'), { what: 'the row' })
  await holdfast.deferFamily('report')
  const page = await show('')
  await see(page, 'Family deferred')
  await page.getByRole('button', { name: 'Pause updates' }).click()
  await press(page, 'Resume family')
  await see(page, 'The family is resumed', '[role=status]')
  expect(await page.locator('main').innerText()).not.toContain('Family deferred')
  await see(page, 'does not show this yet', '[role=status]')

  await holdfast.deferFamily('report')
  await page.getByRole('button', { name: 'Resume updates' }).click()
  await see(page, 'Family deferred')
  expect(await page.locator('main').innerText()).not.toContain('The family is resumed')
})

it('claims no arrivals after a forced release, and keeps the button of the lock', async () => {
  // On this clock, the next holder stays recent however slow the machine is.
  const clock = new SimulatedClock()
  const app = createHoldfast({ engine: memory({ clock }), clock, ttlMs: 3_600_000 })
  await app.mutex('stock').acquire()
  for (const _ of [1, 2]) start(app.mutex('stock').acquire())
  await clock.advance(20_000)
  const page = await show('', {}, app)
  await forceRelease(page)
  await see(page, 'Moving queue', '.notice')
  expect(await page.locator('.card .notice').innerText()).not.toContain('arrived')
  await page.locator('.card .notice').getByRole('link', { name: 'stock' }).click()
  await see(page, 'Held for')
  expect(await page.getByRole('button', { name: 'Force release…' }).count()).toBe(1)
})

it('says that a retry is pending, which attempt it is, and that the retries have ended', async () => {
  const options = { manual: true, retries: 1, retryDelayMs: 3_600_000, onError: nothing } as const
  schedule(holdfast, 'sync', options, () => Promise.reject(new Error('down')))
  await until(() => holdfast.job('sync'), { what: 'the job' })
  await holdfast.runJob('sync')
  const page = await show('')
  await see(page, /Attempt 2 of 2 is due in .*A rerun replaces it/, '.notice')
  await page.getByRole('link', { name: 'sync' }).click()
  await see(page, /A retry is pending.*Attempt 2 of 2/, '.notice')
  await page.getByRole('button', { name: 'Run now…' }).click()
  await see(page, 'rerun the failed tick instead', 'dialog')
  await page.keyboard.press('Escape')
  await press(page, 'Rerun failed tick')
  await see(page, 'No retry follows attempt 2', '.notice')
  await visit(page, 'Overview')
  await see(page, 'No retry follows attempt 2', '.notice')
})

it('shows a run that has outlived its lease as one run, and stops it', async () => {
  const cluster = new JobCluster()
  const { clock, observer } = cluster
  const plan = [{ fromMs: 3_620_000, untilMs: 3_660_000, refuse: 1 }]
  await clock.advance(3_599_000)
  const worker = warningsOf(cluster.machine({ plan }), [])
  scheduleFromSource(worker, 'sync', { everyMs: 3_600_000, onError: nothing }, hang)
  await clock.advance(11_000)
  const page = await show('jobs/sync', { longHoldMs: 1000, intervalMs: 1000 }, observer)
  await see(page, 'Running for 10 s')
  await clock.advance(80_000)
  expect((await observer.inspect('sync'))?.holders[0]?.about.standsInFor).toBeDefined()
  await see(page, 'Running for 1 min 30 s')
  expect(await page.locator('nav .badge').count(), 'problems').toBe(0)
  await see(page, /Running\s*Lease lost.*has lost its lease/)

  await page.getByRole('link', { name: 'Show its lock' }).click()
  await see(page, 'Stand-in for a run', 'td')
  expect(await events(page)).toContain('Run continues')
  expect(await events(page)).not.toContain('Acquired')
  await page.goBack()
  await press(page, 'Stop run')
  await see(page, 'Lease released', '[role=status]')
  await clock.advance(20_000)
  expect(await observer.inspect('sync')).toBeNull()
  await see(page, 'Interrupted', '.heading')
})

it('keeps the skipped ticks and the rerun buttons of a job within reach', async () => {
  const tick = Date.now() - 3_600_000
  const run = { attempt: 1, durationMs: 1, host: 'worker-7f9c6d5b8-x2k4q', pid: 1, fence: 1 }
  const runs = Array.from({ length: 20 }, (_, n) => {
    const startedAt = tick - n * 60_000
    return { ...run, tick: startedAt, startedAt, outcome: 'failed', error: 'down' }
  })
  const skipped = [{ from: tick + 1, to: tick + 2, reason: 'paused' }]
  await storeHistory(holdfast as never, 'mail', { schedule: YEARLY, cursor: tick, runs, skipped })
  await holdfast.pauseJob('mail')
  const page = await show('jobs/mail')
  await page.setViewportSize({ width: 1024, height: 800 })
  const rerun = (await page.getByText('Rerun…').first().boundingBox())!
  expect(rerun.x + rerun.width).toBeLessThan(1024 - 28)

  await page.setViewportSize({ width: 360, height: 800 })
  await page.getByRole('button', { name: 'Show skipped ticks' }).click()
  const table = page.getByRole('table', { name: 'Skipped ticks' })
  expect((await table.boundingBox())!.y).toBeLessThan(800)
  expect(await table.innerText()).not.toContain('row')

  await page.goto(page.url().replace('mail', 'mial'))
  await see(page, 'No job has this name', '.empty')
})

it('shows the top of the next page, and leaves the joiners of ordinary text alone', async () => {
  const names = ['می\u200cخواهم', '👩\u200d💻', 'ad\u200dmin']
  const others = Array.from({ length: 100 }, (_, n) => `n${n}`)
  await Promise.all([...names, ...others].map((name) => holdfast.mutex(name).acquire()))
  const page = await show('locks')
  await see(page, 'ad\\u{200d}min', 'td')
  await page.getByRole('button', { name: 'Next' }).click()
  await see(page, '51–100 of 103')
  expect((await page.locator('tbody tr').first().boundingBox())!.y).toBeGreaterThan(0)
  await page.getByRole('button', { name: 'Next' }).click()
  await see(page, '101–103 of 103')
  expect(await page.locator('td .name').allTextContents()).toEqual(
    expect.arrayContaining(names.slice(0, 2)),
  )
})
