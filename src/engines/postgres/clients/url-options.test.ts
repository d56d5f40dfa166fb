import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { expect, it, onTestFinished, vi } from 'vitest'
import { connectorFromUrl } from './pg-connections.ts'

function authenticationRequest(type: number, data = ''): Buffer {
  return Buffer.from([0x52, 0, 0, 0, 8 + data.length, 0, 0, 0, type, ...Buffer.from(data)])
}

it.each([
  ['clear text', [authenticationRequest(3)]],
  ['MD5', [authenticationRequest(5, 'salt')]],
  ['plain SCRAM', [authenticationRequest(10, 'SCRAM-SHA-256\0\0'), authenticationRequest(11)]],
])('with channel_binding=require, warns of %s even if the login fails', async (_, replies) => {
  const warn = vi.spyOn(process, 'emitWarning').mockReturnValue()
  onTestFinished(() => warn.mockRestore())
  const server = createServer((socket) => {
    socket.on('data', () =>
      replies.length > 0 ? socket.write(replies.shift() as Buffer) : socket.end(),
    )
  }).listen(0, '127.0.0.1')
  onTestFinished(() => void server.close())
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  const client = connectorFromUrl(
    `postgres://a:b@127.0.0.1:${port}?channel_binding=require`,
    30_000,
  )()
  await expect(client.connect()).rejects.toThrow()
  await client.end()
  expect(warn.mock.calls).toMatchObject([[expect.stringContaining('did not use'), {}]])
})
