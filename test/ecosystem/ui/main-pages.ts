import type { Holdfast } from 'holdfast'
import { schedule } from 'holdfast/schedule'
import type { Page } from 'playwright-core'
import { expect } from 'vitest'
import { until } from '../../cli/support.ts'
import { forceRelease, press, see, visit } from './browser.ts'

/** The flags of `holdfast ui` that `useMainPages` needs. */
export const UI_FLAGS = ['--interval=200ms', '--allow-force-release', '--allow-job-control']

/** No lease expires and no request times out on a slow machine. */
export const PATIENT = { ttlMs: 600_000, requestTimeoutMs: 60_000 }

/** Visits the overview, the lists, a lock and a job, and checks that their buttons take effect. */
export async function useMainPages(page: Page, holdfast: Holdfast): Promise<void> {
  const first = await holdfast.mutex('ledger').acquire()
  const next = holdfast.mutex('ledger').acquire()
  let runs = 0
  const timing = { cron: '0 0 0 1 1 * 2999', timezone: 'UTC' }
  const job = schedule(holdfast, 'export', timing, () => void runs++)
  await see(page, /Locks\s*1\s*Waiters\s*1.*Jobs\s*1/, '.totals')
  await see(page, 'ledger', 'td')

  await visit(page, 'Locks')
  await page.getByRole('table', { name: 'Locks' }).getByRole('link', { name: 'ledger' }).click()
  await see(page, String(first.fence), 'td')
  await page.getByRole('table', { name: 'Queue' }).getByText(`:${process.pid}`).first().waitFor()
  await forceRelease(page)
  const second = await next
  await see(page, String(second.fence), 'td')
  await second.release()

  await visit(page, 'Jobs')
  await page.getByRole('link', { name: 'export', exact: true }).click()
  await press(page, 'Run now')
  await see(page, 'Succeeded', 'td')
  expect(runs).toBe(1)
  await press(page, 'Pause job')
  await until(async () => (await holdfast.job('export'))?.paused, { what: 'the pause' })
  await see(page, 'Paused for')
  await job.stop()
}
