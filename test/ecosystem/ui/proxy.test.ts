// @module-tag ecosystem
// @module-tag chromium
// @module-tag nginx
import { connect } from 'holdfast'
import { afterAll, expect, it } from 'vitest'
import { CliSandbox, until } from '../../cli/support.ts'
import { freePort } from '../../support/servers/ports.ts'
import { startNginx } from '../../support/servers/proxies.ts'
import { see, useBrowser, visit } from './browser.ts'
import { PATIENT, UI_FLAGS, useMainPages } from './main-pages.ts'

const open = useBrowser()
const sandbox = new CliSandbox()
afterAll(() => sandbox.dispose())

/** Serves the UI under a sub-path of nginx. */
async function serve(name: string, directives = '') {
  const url = `sqlite:${sandbox.file(name)}`
  const holdfast = await connect(url, PATIENT)
  const port = await freePort()
  const ui = sandbox.holdfast(['ui', ...UI_FLAGS, '--port', String(port), '--url', url])
  const { search } = new URL(await until(() => /http:\S+/.exec(ui.out)?.[0], { what: 'the link' }))
  const proxy = await startNginx(`location / { return 404; }
    location /admin/locks/ { proxy_pass http://127.0.0.1:${port}/; ${directives} }`)
  return {
    holdfast,
    ui,
    page: await open(`${proxy.url}/admin/locks/${search}`),
    async [Symbol.asyncDispose]() {
      await holdfast.close()
      await proxy[Symbol.asyncDispose]()
    },
  }
}

it('works under a sub-path, and says so when the upstream has stopped', async () => {
  await using served = await serve('default.db')
  const { holdfast, page, ui } = served
  await useMainPages(page, holdfast)
  expect(new URL(page.url()).pathname).toBe('/admin/locks/')

  await holdfast.mutex('report').acquire()
  await visit(page, 'Locks')
  await page.getByRole('link', { name: 'report', exact: true }).click()
  await page.getByRole('button', { name: 'Force release…' }).click()
  ui.kill('SIGKILL')
  await ui.end()
  await page.getByRole('dialog').getByRole('button', { name: 'Force release' }).click()
  await see(page, '502', 'dialog')
  await see(page, '502', '.banner')
  expect(await page.getByText('Live', { exact: true }).count()).toBe(0)
  // Neither a success nor the error page of nginx appears.
  expect(await page.locator('body').innerText()).not.toMatch(/Lease released|nginx|<html>/)
  expect((await holdfast.inspect('report'))?.holders).toHaveLength(1)
})

it('works if nginx passes the host without its port', { tags: ['full'] }, async () => {
  await using served = await serve('host.db', 'proxy_set_header Host $host;')
  await useMainPages(served.page, served.holdfast)
})
