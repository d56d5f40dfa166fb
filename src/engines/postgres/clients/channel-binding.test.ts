import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { expect, it, onTestFinished } from 'vitest'
import { connectorFromUrl } from './url-origin.ts'

function authenticationRequest(type: number, data = ''): Buffer {
  return Buffer.from([0x52, 0, 0, 0, 8 + data.length, 0, 0, 0, type, ...Buffer.from(data)])
}

const READY = Buffer.from('Z\0\0\0\x05I')

/** Logs in to a server that gives these replies in turn, and resolves to what it has received. */
async function logIn(binding: string, replies: ((received: string) => Buffer)[]) {
  let received = ''
  const pending = [...replies]
  const server = createServer((socket) => {
    socket.on('error', () => socket.destroy())
    socket.on('data', (bytes) => {
      received += bytes.toString()
      const reply = pending.shift()
      if (reply === undefined) socket.end()
      else socket.write(reply(received))
    })
  }).listen(0, '127.0.0.1')
  onTestFinished(() => void server.close())
  await once(server, 'listening')
  const closed = once(server, 'connection').then(
    ([socket]) => new Promise((resolve) => socket.on('close', resolve)),
  )
  const { port } = server.address() as AddressInfo
  const url = `postgres://a:secret@127.0.0.1:${port}?channel_binding=${binding}`
  const client = connectorFromUrl(url, 30_000)()
  const error = await client.connect().catch((thrown: unknown) => thrown)
  await client.end()
  await closed
  return { received, error: String(error) }
}

it.each([
  ['clear text', /secret/, [() => authenticationRequest(3)]],
  ['MD5', /md5/, [() => authenticationRequest(5, 'salt')]],
  [
    'plain SCRAM',
    /,p=/,
    [
      () => authenticationRequest(10, 'SCRAM-SHA-256\0\0'),
      (received: string) =>
        authenticationRequest(11, `r=${/,r=(.*)$/.exec(received)?.[1]}x,s=c2FsdA==,i=4096`),
    ],
  ],
])(
  'with channel_binding=require, sends nothing of the password for %s',
  async (_, proof, replies) => {
    expect((await logIn('prefer', replies)).received).toMatch(proof)
    const { received, error } = await logIn('require', replies)
    expect(received).not.toMatch(proof)
    expect(error).toContain('did not use channel binding')
  },
)

it('with channel_binding=require, refuses a server that asks for no password', async () => {
  const { error } = await logIn('require', [() => Buffer.concat([authenticationRequest(0), READY])])
  expect(error).toContain('did not use channel binding')
})
