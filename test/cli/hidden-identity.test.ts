// @module-tag isolated
// @module-tag redis
import { connect } from 'holdfast'
import { afterAll, afterEach, beforeAll, beforeEach, expect, it } from 'vitest'
import { PROTOCOL } from '../../src/ui/protocol/views.ts'
import { type RunningServer, startServer } from '../support/servers/servers.ts'
import { CliSandbox, until } from './support.ts'

let server: RunningServer
let sandbox: CliSandbox
beforeAll(async () => {
  server = await startServer()
  await server.call('acl', 'setuser', 'app', 'on', '>pw', '~*', '&*', '+@all', '-@dangerous')
})
afterAll(() => server.stop())
beforeEach(async () => {
  await server.call('flushall')
  sandbox = new CliSandbox()
  sandbox.url = server.url.replace('://', '://app:pw@')
})
afterEach(() => sandbox.dispose())

it('runs no command on a Redis server that hides its identity', async () => {
  const args = ['run', 'a', '--', 'touch', sandbox.file('ran')]
  const { code, err } = await sandbox.holdfast(args).end()
  expect({ code, err }).toEqual({ code: 69, err: expect.stringMatching(/\+info.*afterFailover/s) })
  expect([sandbox.has('ran'), await server.call('dbsize')]).toEqual([false, 0])
  sandbox.url += '?afterFailover=grant'
  expect(await sandbox.holdfast(args).end()).toMatchObject({ code: 0, err: '' })
  expect(sandbox.has('ran')).toBe(true)
})

it('still lets an operator diagnose, list and release there', async () => {
  await using holdfast = await connect(sandbox.url, { afterFailover: 'grant' })
  await holdfast.mutex('stuck').acquire({ ttlMs: 60_000, renew: false })
  expect(await sandbox.runInProcess(['doctor'])).toMatchObject({
    code: 1,
    out: expect.stringContaining('no-history'),
  })
  expect((await sandbox.runInProcess(['list'])).out).toContain('stuck')
  const ui = sandbox.holdfast(['ui', '--json', '--allow-force-release'])
  await until(() => ui.out.endsWith('\n'), { what: 'the link' })
  const link = new URL(JSON.parse(ui.out).url)
  link.searchParams.set('resource', `${PROTOCOL}overview`)
  expect(await (await fetch(link)).text()).toContain('stuck')
  expect((await sandbox.runInProcess(['release', 'stuck', '--force', '--yes'])).code).toBe(0)
  expect(await holdfast.inspect('stuck')).toBeNull()
})
