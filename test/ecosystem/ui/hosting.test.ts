// @module-tag full
// @module-tag ecosystem
// @module-tag chromium
import { once } from 'node:events'
import { cpSync, mkdirSync, readdirSync } from 'node:fs'
import { createServer, request as forward } from 'node:http'
import { join } from 'node:path'
import { connect } from 'holdfast'
import { build } from 'rolldown'
import { afterAll, describe, expect, it, onTestFinished } from 'vitest'
import { CliSandbox, type Run, root, until } from '../../cli/support.ts'
import { ecosystemFolder } from '../../support/package/ecosystem.ts'
import { Program } from '../../support/processes/program.ts'
import { freePort } from '../../support/servers/ports.ts'
import { startPostgres } from '../../support/servers/postgres.ts'
import { startServer } from '../../support/servers/servers.ts'
import { forceRelease, see, useBrowser, visit } from './browser.ts'

const open = useBrowser()
const sandbox = new CliSandbox()
afterAll(() => sandbox.dispose())

describe('examples/ui', () => {
  function example(name: string): string {
    const folder = ecosystemFolder()
    cpSync(join(root, 'examples'), folder, { recursive: true })
    return join(folder, 'ui', name)
  }

  async function signInAndRelease(file: string, url: string, suffix = ''): Promise<void> {
    await using holdfast = await connect(url, { ttlMs: 600_000, requestTimeoutMs: 60_000 })
    const { fence } = await holdfast.mutex('report').acquire()
    const args = [`${url}?requestTimeoutMs=60000&commandTimeoutMs=30000`, '0']
    await using program = new Program(file, args, { ADMIN_PASSWORD: 'sesame' })
    const [, link = ''] = await program.waitForLine(/^listening on (\S+)/, 90_000)
    const post = { method: 'POST', headers: { origin: new URL(link).origin } }
    expect((await fetch(`${link}?resource=locks`)).status).toBe(401)
    expect((await fetch(`${link}?resource=release&name=report&fence=${fence}`, post)).status).toBe(
      401,
    )

    const page = await open(link + suffix, {
      httpCredentials: { username: 'admin', password: 'sesame' },
    })
    await page.getByRole('link', { name: 'report', exact: true }).click()
    await forceRelease(page)
    expect(await holdfast.inspect('report')).toBeNull()
    await page.close()
    expect(await program.end('SIGTERM')).toBe(0)
  }

  it('works behind a Fastify login', { tags: ['postgresql'] }, async () => {
    await using postgres = await startPostgres()
    await signInAndRelease(example('fastify.mjs'), postgres.url)
  })

  it('works behind an Express login, bundled into one file', { tags: ['redis'] }, async () => {
    await using server = await startServer()
    // The bundle is outside the project, where it can find no file of the package.
    const file = sandbox.file('bundle.mjs')
    await build({
      input: example('express.mjs'),
      platform: 'node',
      tsconfig: false,
      output: { file, codeSplitting: false, minify: true },
    })
    await signInAndRelease(file, server.url, '/')
  })
})

it('releases behind a plain HTTP proxy that drops the port from Host', async () => {
  const url = `sqlite:${sandbox.file('proxied.db')}`
  await using holdfast = await connect(url, { ttlMs: 600_000 })
  await holdfast.mutex('report').acquire()
  const ui = sandbox.holdfast(['ui', '--allow-force-release', '--url', url])
  const link = new URL(await until(() => /http:\S+/.exec(ui.out)?.[0], { what: 'the link' }))
  const port = await freePort()
  const proxy = createServer((request, response) => {
    // Over plain HTTP, browsers send Sec-Fetch-Site only to the loopback address.
    const { 'sec-fetch-site': _, ...sent } = request.headers
    const headers = { ...sent, host: link.hostname }
    forward(link.origin + request.url, { method: request.method, headers }, (reply) => {
      reply.pipe(response.writeHead(reply.statusCode!, reply.headers))
    })
      .on('error', () => response.destroy())
      .end()
  }).listen(port, '127.0.0.1')
  onTestFinished(() => proxy.close().closeAllConnections())
  await once(proxy, 'listening')
  await forceRelease(await open(`http://127.0.0.1:${port}/${link.search}#/locks/report`))
  expect(await holdfast.inspect('report')).toBeNull()
})

describe('holdfast demo --ui', { tags: ['linux'] }, () => {
  async function start(name: string) {
    const folder = sandbox.file(name)
    mkdirSync(folder)
    const run = sandbox.holdfast(['demo', '--ui', '--json'], { TMPDIR: folder })
    await until(() => run.out.endsWith('\n'), { what: 'the link' })
    expect(readdirSync(folder)).toHaveLength(1)
    return { run, folder, url: (JSON.parse(run.out) as { url: string }).url }
  }

  async function expectNothingLeft(run: Run, folder: string): Promise<void> {
    await until(() => run.processes().length === 0, { what: 'the workers to exit', everyMs: 100 })
    expect(readdirSync(folder)).toEqual([])
  }

  it('shows live contention on SQLite, and cleans up after Ctrl-C', async () => {
    const { run, folder, url } = await start('interrupted')
    const page = await open(url)
    await see(page, 'holds account:alice and waits for account:bob')
    await visit(page, 'Timeline')
    await see(page, /Acquired.*order:/, '.events li')
    await visit(page, 'Jobs')
    await see(page, 'job:send-reminders', 'td')
    run.kill('SIGINT')
    expect((await run.end()).code).toBe(130)
    await expectNothingLeft(run, folder)
  })

  it('reports a port in use, and cleans up after SIGKILL', async () => {
    const { run, folder, url } = await start('killed')
    const second = await sandbox.holdfast(['ui', '--port', new URL(url).port]).end()
    expect(second).toMatchObject({ code: 69, err: expect.stringContaining('Choose another') })
    run.kill('SIGKILL')
    await expectNothingLeft(run, folder)
  })
})
