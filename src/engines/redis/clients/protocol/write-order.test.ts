// @module-tag mocks
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { expect, it, onTestFinished, vi } from 'vitest'
import { request } from './connection.ts'
import { createDial } from './resp-connection.ts'

// An uncaught exception interrupts Node's tick queue, and a read can then precede a due flush.
const flushes = vi.hoisted(() => ({ isDelayed: false, delayed: [] as (() => void)[] }))
vi.mock('../../../../system/tick.ts', () => ({
  atEndOfTick: (flush: () => void) =>
    flushes.isDelayed ? flushes.delayed.push(flush) : process.nextTick(flush),
}))

it('matches replies to their commands if one arrives before a batch is flushed', async () => {
  // Replies to each command with its last argument.
  const server = createServer((socket) => {
    socket.on('error', () => {})
    socket.on('data', (bytes) => {
      const frames = bytes.toString().split(/^\*\d+\r\n/m)
      for (const frame of frames.slice(1)) socket.write(`+${frame.split('\r\n').at(-2)}\r\n`)
    })
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  const target = () => ({ socket: { host: '127.0.0.1', port }, tls: false as const })
  const connection = createDial(target, 'commands')({ onLost() {}, onMessage() {} })
  onTestFinished(() => {
    connection.destroy()
    server.close()
  })
  await connection.open()
  const echo = (text: string) => request(connection, 'echo', [text])
  await echo('a single reply, so that the next command is written at once')

  flushes.isDelayed = true
  const [first, second] = [echo('first'), echo('second')]
  await first
  const third = echo('third')
  for (const flush of flushes.delayed) flush()
  expect(await Promise.all([first, second, third])).toEqual(['first', 'second', 'third'])
})
