// @module-tag redis
import { expect, it, onTestFinished } from 'vitest'
import { CliSandbox } from '../cli/support.ts'
import { startServer } from '../support/servers/servers.ts'

it('only doctor notices a server that refuses writes, as docs/reference/cli.md says', async () => {
  await using server = await startServer()
  const sandbox = new CliSandbox()
  onTestFinished(() => sandbox.dispose())
  sandbox.url = `${server.url}?afterFailover=grant`
  const doctor = () => sandbox.runInProcess(['doctor', '--accept=eviction,latency,command-latency'])
  expect((await doctor()).code).toBe(0)
  await server.call('config', 'set', 'min-replicas-to-write', '1')
  expect((await sandbox.runInProcess(['status', '--check'])).code).toBe(0)
  expect(await doctor()).toMatchObject({ code: 1, out: expect.stringContaining('trial-failed') })
})
