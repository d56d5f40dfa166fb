// @module-tag postgresql
import { expect, it, onTestFinished } from 'vitest'
import { startPostgres } from '../support/postgres.ts'
import { Desk, until } from './support.ts'

it('reports the pause after a crash, and runs a delayed tick once when it is ended', {
  timeout: 120_000,
}, async () => {
  await using server = await startPostgres()
  const desk = new Desk()
  onTestFinished(() => desk.clear())
  desk.url = server.url
  // The longest lease that causes a server-wide pause.
  expect((await desk.holdfast(['run', '--ttl', '60', 'a', '--', 'true']).end()).code).toBe(0)
  await server.stop('crash')
  await server.start()

  const tick = () => desk.holdfast(['run', '--once-per', '1h', 'job', '-c', 'echo ran >> runs'])
  const ticks = [tick(), tick()]
  const interrupted = tick()
  const candidate = desk.holdfast(['elect', 'leader', '--', 'true'])
  const recovering = /recovering, \d.* left/
  await until(() => [...ticks, interrupted, candidate].every(({ err }) => recovering.test(err)), {
    what: 'every waiter to report the pause',
  })
  interrupted.kill('SIGTERM')
  expect((await interrupted.end()).code).toBe(143)
  const refused = await desk.holdfast(['run', '-n', 'b', '--', 'true']).end()
  expect(refused).toMatchObject({ code: 1, err: expect.stringMatching(recovering) })
  for (const args of [['recovery'], ['show', 'b'], ['list'], ['doctor', '--json']]) {
    expect((await desk.ask(args)).out).toMatch(recovering)
  }
  expect((await desk.holdfast(['recovery', 'end']).end()).code).toBe(64)
  expect(desk.has('runs')).toBe(false)

  expect((await desk.ask(['recovery', 'end', '--yes', '--json'])).out).toBe('{"ended":true}\n')
  for (const run of [...ticks, candidate]) expect((await run.end()).code).toBe(0)
  expect(desk.read('runs')).toBe('ran\n')
})
