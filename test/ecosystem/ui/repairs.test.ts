// @module-tag full
// @module-tag ecosystem
// @module-tag chromium
// @module-tag redis
/** However late or often a problem's button is confirmed, no tick runs twice and no healthy lease ends. */
import { connect, type Holdfast } from 'holdfast'
import { schedule } from 'holdfast/schedule'
import type { Page } from 'playwright-core'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { CliSandbox, until } from '../../cli/support.ts'
import { storeHistory } from '../../support/jobs/jobs.ts'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { expectAccessible, see, useBrowser, visit } from './browser.ts'

const TICK = Date.UTC(new Date().getUTCFullYear() - 1, 0)
/** Its only tick has passed, so no other can run during a test. */
const TIMING = { timezone: 'UTC', cron: `0 0 0 1 1 * ${new Date(TICK).getUTCFullYear()}` }
const MISSED = { schedule: TIMING, cursor: TICK - 1, nextTick: TICK }
const RUN = { tick: TICK, attempt: 1, startedAt: TICK, durationMs: 1, host: 'a', pid: 1, fence: 1 }
const FAILED = {
  schedule: TIMING,
  cursor: TICK,
  runs: [{ ...RUN, outcome: 'failed', error: 'down' }],
}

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
  const run = sandbox.holdfast(['ui', '--interval=300ms', '--long-wait=1ms', ...flags])
  return until(() => /http:\S+/.exec(run.out)?.[0], { what: 'the link' })
}

/** Opens the dialog. The result confirms it, and resolves to the reply, which must have the focus. */
async function prepare(page: Page, label: string): Promise<() => Promise<string>> {
  await page.getByRole('button', { name: `${label}…` }).click()
  return async () => {
    await page.getByRole('dialog').getByRole('button', { name: label }).click()
    return await page.locator('[role=status]:focus').innerText()
  }
}

describe.each([
  { label: 'Run missed tick', names: ['a'], history: MISSED, hash: '#/jobs/a' },
  { label: 'Run 3 missed ticks', names: ['a', 'b', 'c'], history: MISSED, hash: '' },
  { label: 'Rerun failed tick', names: ['a'], history: FAILED, hash: '#/jobs/a' },
  { label: 'Rerun 3 failed ticks', names: ['a', 'b', 'c'], history: FAILED, hash: '' },
])('$label', ({ label, names, history, hash }) => {
  beforeEach(async () => {
    for (const name of names) await storeHistory(holdfast, name, history)
  })

  function startWorker(catchUp = false): void {
    for (const name of names) {
      schedule(holdfast, name, { ...TIMING, catchUp }, ({ tick }) => ran.push(`${name} ${+tick}`))
    }
  }

  async function expectOneRepair(): Promise<void> {
    const isSettled = async () =>
      (await holdfast.jobs()).every(
        ({ runs, requested }) => runs[0]?.outcome === 'succeeded' && requested.length === 0,
      )
    await until(isSettled, { what: 'the repair' })
    expect(ran.sort()).toEqual(names.map((name) => `${name} ${TICK}`))
  }

  it('runs each tick once if two operators confirm at once, before a process is up', async () => {
    const link = (await serve('--allow-job-control')) + hash
    const confirms = [
      await prepare(await open(link), label),
      await prepare(await open(link), label),
    ]
    const replies = Promise.all(confirms.map((confirm) => confirm()))
    const isStored = async () => (await holdfast.jobs()).every(({ requested }) => requested[0])
    await until(isStored, { what: 'the requests' })
    startWorker(true)
    await replies
    await expectOneRepair()
  })

  it('repairs the problem, and changes nothing if it is confirmed again later', async () => {
    const link = (await serve('--allow-job-control')) + hash
    const [page, late] = [await open(link), await open(link)]
    const confirmLate = await prepare(late, label)
    const confirm = await prepare(page, label)
    await expectAccessible(late, label)
    startWorker()
    expect(await confirm()).toMatch(/The run has started|Requested a .*3 jobs|No process|is held/)
    await expectOneRepair()
    await page.getByRole('button', { name: label }).waitFor({ state: 'detached' })
    expect(await page.locator('[role=status]:focus').count()).toBe(1)
    expect(await confirmLate()).toContain('Nothing was changed')
    await expectOneRepair()
  })

  it('is only a command without the permission', async () => {
    const page = await open((await serve('--allow-force-release')) + hash)
    await see(page, /--if-(tick|error)|--problems/, '.command')
    expect(await page.locator('main button').count()).toBe(0)
  })
})

it('offers no run that would skip the missed tick, and none after catchUp has run it', async () => {
  await storeHistory(holdfast, 'a', MISSED)
  const page = await open(`${await serve('--allow-job-control')}#/jobs/a`)
  const confirm = await prepare(page, 'Run missed tick')
  expect(await page.getByText('Run now').count()).toBe(0)
  schedule(holdfast, 'a', { ...TIMING, catchUp: true }, () => ran.push('a'))
  await see(page, 'Succeeded', '.heading')
  expect(await confirm()).toContain('Nothing was changed')
  expect([ran, (await holdfast.jobs())[0]?.requested]).toEqual([['a'], []])
})

it('releases only the holder that the overview showed, and only with the permission', async () => {
  const first = await holdfast.mutex('ledger').acquire()
  const waiting = holdfast.mutex('ledger').acquire()
  const restricted = await open(await serve('--allow-job-control'))
  await see(restricted, `--fence ${first.fence}`, '.command')
  expect(await restricted.locator('main button').count()).toBe(0)

  const link = await serve('--allow-force-release')
  const confirm = await prepare(await open(link), 'Force release')
  const confirmLate = await prepare(await open(link), 'Force release')
  expect(await confirm()).toContain('Lease released')
  const { fence } = await waiting
  expect(await confirmLate()).toContain('Nothing was released')
  expect((await holdfast.inspect('ledger'))?.holders).toMatchObject([{ fence }])
})

it('sorts the jobs, and shows a family and a row that is off', async () => {
  const off = { since: TICK, timing: TIMING }
  const schedule = { cron: '@manual', timezone: 'UTC' }
  await storeHistory(holdfast, 'report:1', { ...FAILED, schedule, row: { family: 'report', off } })
  await storeHistory(holdfast, 'sync', FAILED)
  const page = await open(await serve('--allow-job-control'))
  await visit(page, 'Jobs')
  await see(page, /^sync.*Failed.*down.*report:1.*Off/, 'tbody')
  await page.getByRole('button', { name: 'Job', exact: true }).click()
  await see(page, /^report:1.*sync/, 'tbody')
  await see(page, 'Job', 'th[aria-sort=ascending]')
  await expectAccessible(page, 'the jobs')
  await page.getByRole('button', { name: 'Job', exact: true }).click()
  await see(page, /^sync.*report:1/, 'tbody')

  await page.getByRole('link', { name: 'report:1' }).click()
  await see(page, 'Off for')
  expect(await page.locator('main button').count()).toBe(0)
  await page.getByRole('link', { name: 'Family: report' }).click()
  await see(page, /^report:1/, 'tr:only-child')
})
