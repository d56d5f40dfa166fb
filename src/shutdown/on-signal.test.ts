// @module-tag isolated
// What happens after a signal is tested in real processes, in test/package/shutdown.
import { createServer } from 'node:http'
import { afterAll, expect, it, vi } from 'vitest'
import { createHoldfast, shutDownOnSignal } from '../index.ts'
import { sharedFinishMs, shutdownSettings } from './options.ts'

const holdfast = createHoldfast({ url: 'memory:' })
const server = createServer()
afterAll(() => holdfast.close())

it.each<[string, unknown, string]>([
  ['a server as the options', server, 'Pass { servers: [server] }'],
  ['an array as the options', [server], 'Pass { servers: [server] }'],
  ['the option "server"', { server }, 'Pass { servers: [server] }'],
  ['null as the options', null, 'options must be an object, got null'],
  ['a server without an array', { servers: server }, 'servers must be an array'],
  ['an Express application', { servers: [() => {}] }, 'servers[0] must be a Node.js server'],
  ['a Fastify application', { servers: [{ server, close() {} }] }, "Fastify's app.server"],
  ['a missing server', { servers: [server, undefined] }, 'servers[1] must be a Node.js server'],
  ['a string as finishMs', { finishMs: '5000' }, 'finishMs must be a number'],
  ['a negative finishMs', { finishMs: -1 }, 'from 0 to 2147483647'],
  ['an endless finishMs', { finishMs: Infinity }, 'from 0 to 2147483647'],
  ['a promise as onDrain', { onDrain: Promise.resolve() }, 'onDrain must be a function'],
  ['a promise as onClosed', { onClosed: Promise.resolve() }, 'onClosed must be a function'],
])('rejects %s, and installs no handler', (_, options, message) => {
  using on = vi.spyOn(process, 'prependListener')
  expect(() => shutDownOnSignal(holdfast, options as never)).toThrow(message)
  expect(on).not.toHaveBeenCalled()
})

it('rejects anything but an instance', () => {
  for (const given of [undefined, Promise.resolve(holdfast), server, holdfast.mutex('a')]) {
    expect(() => shutDownOnSignal(given as never)).toThrow('createHoldfast() or await connect()')
  }
})

it('installs one handler for all calls and copies, and checks the option names', async () => {
  using on = vi.spyOn(process, 'prependListener').mockReturnThis()
  using warn = vi.spyOn(process, 'emitWarning').mockReturnValue()
  const signals = () =>
    on.mock.calls.map(([name]) => String(name)).filter((name) => name.startsWith('SIG'))
  vi.resetModules()
  const copy = await import('../index.ts')
  expect(() => shutDownOnSignal(holdfast, { onClose() {} } as never)).toThrow('mean onClosed?')
  expect(signals()).toEqual([])
  shutDownOnSignal(holdfast)
  copy.shutDownOnSignal(holdfast, { region: 'eu' } as never)
  expect(signals()).toEqual(['SIGTERM', 'SIGINT'])
  expect(warn.mock.calls.map(([text]) => text)).toEqual([expect.stringContaining('"region"')])
})

it.each([
  [[undefined, undefined], 25_000],
  [[120_000, undefined], 120_000],
  [[undefined, 0], 0],
  [[1000, 5000], 5000],
])('gives calls with the finishMs %j one deadline of %i ms', (given, finishMs) => {
  expect(sharedFinishMs(given.map((each) => shutdownSettings({ finishMs: each })))).toBe(finishMs)
})
