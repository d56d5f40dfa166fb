// @module-tag full
// @module-tag ecosystem
// @module-tag chromium
import { connect } from 'holdfast'
import type { Page } from 'playwright-core'
import { expect, it, onTestFinished } from 'vitest'
import { CliSandbox, until } from '../../cli/support.ts'
import { type Database, onMongodb, onMysql, truncate } from '../../support/servers/logs.ts'
import { startPostgres } from '../../support/servers/postgres.ts'
import { forceRelease, see, useBrowser, visit } from './browser.ts'
import { PATIENT, UI_FLAGS, useMainPages } from './main-pages.ts'

const open = useBrowser()

async function openUi(url: string): Promise<{ page: Page } & AsyncDisposable> {
  const sandbox = new CliSandbox()
  onTestFinished(() => sandbox.dispose())
  const patient = new URL(url)
  patient.searchParams.set('requestTimeoutMs', '60000')
  const ui = sandbox.holdfast(['ui', ...UI_FLAGS, '--url', patient.href])
  const page = await open(await until(() => /http:\S+/.exec(ui.out)?.[0], { what: 'the link' }))
  return {
    page,
    async [Symbol.asyncDispose]() {
      ui.kill('SIGKILL')
      await ui.end()
    },
  }
}

it('shows and controls locks and jobs on PostgreSQL', { tags: ['postgresql'] }, async () => {
  await using server = await startPostgres()
  await using holdfast = await connect(server.url, PATIENT)
  await using ui = await openUi(server.url)
  await useMainPages(ui.page, holdfast)
})

async function expectPagesAndDamage(start: () => Promise<Database>): Promise<void> {
  await using database = await start()
  await using holdfast = await connect(database.url, PATIENT)
  await using ui = await openUi(database.url)
  const { page } = ui
  await useMainPages(page, holdfast)

  await holdfast.mutex('intact').acquire()
  const { fence } = await holdfast.mutex('invoices').acquire()
  await database.edit('invoices', truncate)
  // The first server may have cached the log's state from before the damage.
  await using later = await openUi(database.url)
  await see(later.page, /invoices.*damaged-data\.md/s)
  expect(await later.page.getByText('No problems found').count()).toBe(0)
  await later.page.evaluate("location.hash = '#/locks/invoices'")
  await see(later.page, 'This lock cannot be read')
  expect(await later.page.getByRole('button', { name: 'Force release…' }).count()).toBe(0)

  await visit(later.page, 'Jobs')
  await see(later.page, 'export', 'td')
  await visit(later.page, 'Locks')
  await later.page.getByRole('link', { name: 'intact', exact: true }).click()
  await forceRelease(later.page)
  expect(await holdfast.inspect('intact')).toBeNull()

  await database.edit('invoices', (request) => `${request}]`)
  await later.page.evaluate("location.hash = '#/locks/invoices'")
  await see(later.page, String(fence), 'td')
}

it('does so on MySQL, and beside a damaged log', { tags: ['mysql'] }, () =>
  expectPagesAndDamage(() => onMysql('mysql')),
)

it('does so on MongoDB, and beside a damaged log', { tags: ['mongodb'] }, () =>
  expectPagesAndDamage(onMongodb),
)
