// @module-tag full
// @module-tag ecosystem
// @module-tag chromium
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { SimulatedClock } from 'holdfast/testing'
import { expect, it, onTestFinished } from 'vitest'
import { CliSandbox, root, until } from '../../cli/support.ts'
import { expectAccessible, forceRelease, see, useBrowser, visit } from './browser.ts'

const open = useBrowser()
/** Only the built package contains the page. */
const load = createRequire(join(root, 'package.json'))

it('mentions an old lease in the green box, if there is no limit', async () => {
  const { createHoldfast } = load('holdfast') as typeof import('holdfast')
  const { memory } = load('holdfast/memory') as typeof import('holdfast/memory')
  const { serveUi } = load('holdfast/ui') as typeof import('holdfast/ui')
  const clock = new SimulatedClock()
  const holdfast = createHoldfast({ engine: memory({ clock }), clock, ttlMs: 3_600_000 })
  await holdfast.mutex('stock').acquire()
  await clock.advance(300_000)
  const server = await serveUi(holdfast)
  onTestFinished(() => server.close())
  const page = await open(server.url)
  await see(
    page,
    /No problems found.*stock has been held for 5 min\..*--long-hold/,
    '.notice.success',
  )
  await expectAccessible(page, 'an old lease')
  await page.locator('.notice').getByRole('link', { name: 'stock' }).click()
  await see(page, 'Holders')
})

it('reports a hung run as a long hold, and its button repairs it', async () => {
  const sandbox = new CliSandbox()
  onTestFinished(() => sandbox.dispose())
  const start = async (name: string) => {
    const run = sandbox.holdfast(['run', name, '--ttl=12', '-c', 'echo up; read _'])
    await until(() => run.out.includes('up'), { what: `${name} to start` })
    return run
  }
  await start('service:mail')
  const hung = await start('backup')
  const flags = ['--interval=300ms', '--long-hold=1s,service:=off', '--allow-force-release']
  const ui = sandbox.holdfast(['ui', ...flags])
  const page = await open(await until(() => /http:\S+/.exec(ui.out)?.[0], { what: 'the link' }))
  await see(
    page,
    new RegExp(`Long hold · for .*"backup" is held by .*\\b${hung.pid}\\b`),
    '.notice',
  )
  await see(page, /^1 problem/, '.card')
  await visit(page, 'Locks')
  await see(page, /backup.*Long hold/, 'tr')
  await visit(page, 'Overview')
  await see(page, 'Long hold', '.notice')
  await expectAccessible(page, 'a long hold')

  await forceRelease(page)
  await see(page, 'No problems found')
  expect(await hung.end()).toMatchObject({ code: 79 })
})
