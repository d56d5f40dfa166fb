// @module-tag full
// @module-tag ecosystem
// @module-tag chromium
// @module-tag redis
// @module-tag releases
/** During a deployment, the page of one version polls the replicas of the other. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { connect } from 'holdfast'
import { schedule } from 'holdfast/schedule'
import type { createUi, Ui } from 'holdfast/ui'
import { expect, it, onTestFinished } from 'vitest'
import { root, until } from '../../cli/support.ts'
import { releasePackage } from '../../support/package/release.ts'
import { NEWEST_RELEASE } from '../../support/package/releases.ts'
import { freePort } from '../../support/servers/ports.ts'
import { startServer } from '../../support/servers/servers.ts'
import { forceRelease, see, useBrowser, visit } from './browser.ts'

const open = useBrowser()
const load = createRequire(import.meta.url)
const OPTIONS = { ttlMs: 600_000, requestTimeoutMs: 60_000, commandTimeoutMs: 30_000 }
const YEARLY = { cron: '0 0 1 1 *', timezone: 'UTC' }

async function replica(folder: string, url: string): Promise<Ui> {
  const library = load(join(folder, 'dist/index.js')) as { connect: typeof connect }
  const ui = load(join(folder, 'dist/ui/index.js')) as { createUi: typeof createUi }
  const holdfast = await library.connect(url, OPTIONS)
  onTestFinished(() => holdfast.close())
  return ui.createUi(holdfast, { allowJobControl: true, allowForceRelease: true, intervalMs: 100 })
}

it.for(['released', 'current'])('serves the %s page', { timeout: 600_000 }, async (version) => {
  const server = await startServer()
  onTestFinished(() => server.stop())
  const released = await replica(await releasePackage(NEWEST_RELEASE), server.url)
  const current = await replica(root, server.url)
  const [assets, views] = version === 'released' ? [released, current] : [current, released]
  const port = await freePort()
  const balancer = createServer((request, response) => {
    const isAsset = /^\/$|resource=(script|styles|icon)/.test(request.url ?? '')
    ;(isAsset ? assets : views).handler(request, response)
  }).listen(port, '127.0.0.1')
  onTestFinished(() => balancer.close().closeAllConnections())
  await once(balancer, 'listening')

  await using holdfast = await connect(server.url, OPTIONS)
  const options = { ...YEARLY, retries: 1, retryDelayMs: 3_600_000, onError() {} }
  schedule(holdfast, 'sync', options, () => Promise.reject(new Error('no disk')))
  await until(() => holdfast.job('sync'), { what: 'the job' })
  await holdfast.runJob('sync')
  for (const name of ['bad', 'stock']) await holdfast.mutex(name).acquire()
  await server.call('set', '{holdfast:bad}~line', 'junk')

  const page = await open(`http://127.0.0.1:${port}/`)
  await see(page, /Not readable.*no disk/)
  await see(page, 'Live', '.topbar')
  await page.getByRole('link', { name: 'stock' }).click()
  await forceRelease(page)
  expect((await holdfast.inspect('stock'))?.holders ?? []).toEqual([])
  await visit(page, 'Jobs')
  await page.getByRole('link', { name: 'sync' }).click()
  await page.getByRole('button', { name: 'Pause job…' }).click()
  await page.getByRole('dialog').getByRole('button', { name: 'Pause job' }).click()
  await see(page, /The job is now paused.*A retry is pending.*Paused for/)
  await visit(page, 'Timeline')
  await see(page, /Pause job.*Force released.*Sampling started/, '.events')
  await server.call('del', '{holdfast:bad}~line')
})
