// @module-tag full
// @module-tag ecosystem
// @module-tag chromium
// @module-tag redis
/** What the pages say while Redis is down, and during the recovery pause after its restart. */
import type { Page } from 'playwright-core'
import { expect, it, onTestFinished } from 'vitest'
import { until } from '../../cli/support.ts'
import { startProxy } from '../../support/network/proxy.ts'
import { startServer } from '../../support/servers/servers.ts'
import { expectAccessible, see, useBrowser } from './browser.ts'
import { connect, schedule, serve } from './built.ts'

const open = useBrowser()

const nothing = () => {}
const text = (page: Page) => page.locator('main').innerText()

/** A Holdfast waits out a pause for its TTL, so this one lasts until the test ends it. */
const PATIENT = { ttlMs: 60_000, requestTimeoutMs: 60_000, commandTimeoutMs: 30_000 }

/** A server, a worker whose reconnection the test can hold up, and the Holdfast of a UI. */
async function setUp(ttlMs?: number) {
  const server = await startServer()
  onTestFinished(() => server.stop())
  const proxy = await startProxy({ targetPort: server.port })
  onTestFinished(() => proxy.stop())
  const worker = await connect(proxy.url, { ttlMs })
  const operator = await connect(server.url, PATIENT)
  onTestFinished(async () => void (await Promise.all([worker.close(), operator.close()])))
  return { server, proxy, worker, operator }
}

it('shows a live run as running during a pause, and then what became of it', async () => {
  const { server, proxy, worker, operator } = await setUp()
  const work = Promise.withResolvers<void>()
  const signals: AbortSignal[] = []
  schedule(worker, 'invoices', { manual: true, onError: nothing }, ({ signal }) => {
    signals.push(signal)
    return work.promise
  })
  onTestFinished(() => work.resolve())
  await until(() => operator.job('invoices'), { what: 'the job' })
  await operator.runJob('invoices')
  const link = await serve(operator)
  const page = await open(`${link}#/jobs/invoices`)
  await see(page, 'Running for')

  await server.call('save')
  await proxy.refuse()
  await server.kill()
  await until(() => signals[0]?.aborted, { what: 'the end of the lease' })
  await server.start()
  await see(page, /Recovery pause · ends in.*Running for.*not certain/)
  await page.getByRole('link', { name: 'Show its lock' }).click()
  await see(page, /Recovery pause · ends in.*No holder is known yet.*Recovery started/)
  expect(await text(page)).not.toContain('not held')
  await expectAccessible(page, 'a lock during a pause')

  await page.goBack()
  await see(page, /Recovery pause · ends in.*Running for/)
  expect(await text(page)).not.toMatch(/interrupted|died|rerun/i)
  // An older page may still have the button.
  const rerun = `fetch(location.search + '&resource=retry-failed&name=invoices', { method: 'POST' })`
  const reply = await page.evaluate(`${rerun}.then((reply) => reply.json())`)
  expect(reply).toMatchObject({ outcome: 'refused' })
  await page.goto(`${link}#/jobs?group=report`)
  await see(page, /Recovery pause · ends in.*No matching jobs/)
  await page.goBack()

  await proxy.accept()
  await operator.endRecovery()
  await see(page, 'Lease lost', '.heading')
  await page.getByText('Recovery pause').first().waitFor({ state: 'detached' })
  work.resolve()
  await see(page, 'Interrupted, but returned', '.heading')
  expect(await text(page)).not.toMatch(/rerun/i)
  expect(signals).toHaveLength(1)
})

it('releases a lease that returns during the pause, and repeats no long wait', async () => {
  const { server, proxy, worker, operator } = await setUp(60_000)
  const hung = await worker.mutex('ledger').acquire()
  const next = operator.mutex('ledger').acquire()
  const page = await open(`${await serve(operator, { longWaitMs: 1 })}#/locks/ledger`)
  await see(page, 'Long wait', '.events')
  await page.getByRole('button', { name: 'Force release…' }).click()

  await proxy.refuse()
  await server.restart({ keepData: false })
  await see(page, 'waits until the pause ends', 'dialog')
  await page.getByRole('dialog').getByRole('button', { name: 'Force release' }).click()
  await see(page, 'Waiting…', 'dialog')
  await proxy.accept()
  await until(() => hung.signal.aborted, { what: 'the release of the reclaimed lease' })
  await operator.endRecovery()
  await see(page, /Lease released.*ledger/, '[role=status]')
  await (await next).release()
  await see(page, /Recovery ended.*Recovery started/, '.events')
  expect(await page.locator('.events').getByText('Long wait').count()).toBe(1)
})

it('keeps the cause of an outage, and calls no old number current', async () => {
  await using server = await startServer()
  await using holdfast = await connect(server.url, { ttlMs: 600_000, requestTimeoutMs: 1000 })
  await holdfast.mutex('ledger').acquire()
  const page = await open(`${await serve(holdfast)}#/timeline`)
  await see(page, '1 now')
  await server.kill()
  await see(page, 'ECONNREFUSED', '[role=alert]')
  await see(page, /Engine unreachable.*ECONNREFUSED/, '.events')
  // These replies span several failed samples.
  for (let replies = 0; replies < 25; replies++) {
    const reply = await page.waitForResponse(/resource=/)
    expect((await reply.json()).meta.error).toContain('ECONNREFUSED')
  }
  await see(page, /1 at \d\d:\d\d:\d\d/, '.card header')
  await see(page, 'Retrying', '[role=alert]')

  await page.getByRole('button', { name: 'Pause updates' }).click()
  await server.start()
  await see(page, 'Resume updates to check again', '[role=alert]')
  expect(await page.getByRole('alert').innerText()).not.toContain('Retrying')
})
