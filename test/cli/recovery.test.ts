// @module-tag postgresql
import { expect, it, onTestFinished } from 'vitest'
import { startPostgres } from '../support/servers/postgres.ts'
import { CliSandbox, until } from './support.ts'

it('reports the pause after a crash, and runs a delayed tick once when it is ended', {
  timeout: 120_000,
}, async () => {
  await using server = await startPostgres()
  const sandbox = new CliSandbox()
  onTestFinished(() => sandbox.dispose())
  sandbox.url = server.url
  // The longest lease that causes a server-wide pause.
  expect((await sandbox.holdfast(['run', '--ttl', '60', 'a', '--', 'true']).end()).code).toBe(0)
  await server.stop('crash')
  await server.start()

  const tick = () =>
    sandbox.holdfast(['run', '--cron', '0 0 1 7 *', 'job', '-c', 'echo ran >> runs'])
  const ticks = [tick(), tick()]
  const interrupted = tick()
  const nonblocking = sandbox.holdfast(['run', '-n', 'c', '-c', 'echo ran >> once'])
  const candidate = sandbox.holdfast(['elect', 'leader', '--', 'true'])
  const recovering = /recovering, \d.* left/
  await until(
    () => [...ticks, interrupted, nonblocking, candidate].every(({ err }) => recovering.test(err)),
    {
      what: 'every waiter to report the pause',
    },
  )
  interrupted.kill('SIGTERM')
  expect((await interrupted.end()).code).toBe(143)
  const refused = await sandbox.holdfast(['run', '--wait', '0', '-E', '1', 'b', '--', 'true']).end()
  expect(refused).toMatchObject({ code: 1, err: expect.stringMatching(recovering) })
  for (const args of [['recovery'], ['show', 'b'], ['list'], ['doctor', '--json']]) {
    expect((await sandbox.runInProcess(args)).out).toMatch(recovering)
  }
  expect((await sandbox.holdfast(['recovery', 'end']).end()).code).toBe(64)
  expect(sandbox.has('runs')).toBe(false)

  expect((await sandbox.runInProcess(['recovery', 'end', '--yes', '--json'])).out).toBe(
    '{"ended":true}\n',
  )
  for (const run of [...ticks, nonblocking, candidate]) expect((await run.end()).code).toBe(0)
  expect(sandbox.read('runs')).toBe('ran\n')
  expect(sandbox.read('once')).toBe('ran\n')
})
