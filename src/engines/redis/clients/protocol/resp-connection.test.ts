import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { afterEach, describe, expect, it, vi } from 'vitest'
import { engineError } from '../../commands/errors.ts'
import { type Command, request } from './connection.ts'
import { toFailure } from './failure.ts'
import { createDial } from './resp-connection.ts'
import type { ResolveTarget, ServerTarget } from './target.ts'

/** The reply to each command name; all other commands get `+OK`. */
type Script = Readonly<Record<string, string>>

const ends: (() => unknown)[] = []
afterEach(async () => {
  for (const end of ends.splice(0)) await end()
})

/** A fake server that sends replies a real one cannot be made to send, and records commands. */
async function scripted(script: Script, welcome = '') {
  const received: string[] = []
  const sockets: Socket[] = []
  const server = createServer((socket) => {
    sockets.push(socket)
    socket.on('error', () => {})
    if (welcome !== '') return socket.end(welcome)
    socket.on('data', (bytes) => {
      for (const frame of bytes
        .toString()
        .split(/^\*\d+\r\n/m)
        .slice(1)) {
        const words = frame.split('\r\n').filter((_, at) => at % 2 === 1)
        received.push(words.join(' '))
        const reply = script[words[0] ?? ''] ?? '+OK'
        if (reply !== '') socket.write(`${reply}\r\n`)
      }
    })
    return undefined
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  ends.push(() => {
    for (const socket of sockets) socket.destroy()
    server.close()
  })
  return { received, port: (server.address() as AddressInfo).port }
}

function open(find: ResolveTarget) {
  const lost: string[] = []
  const watcher = { onLost: (error: unknown) => void lost.push(String(error)), onMessage() {} }
  const connection = createDial(find, 'commands')(watcher)
  ends.push(() => connection.destroy())
  return { connection, lost }
}

const at = (port: number, more: Partial<ServerTarget> = {}): ServerTarget => ({
  socket: { host: '127.0.0.1', port },
  tls: false,
  ...more,
})

describe('the access check', () => {
  it('authenticates a user that has no password', async () => {
    const { port, received } = await scripted({})
    const { connection } = open(() =>
      at(port, { credentials: () => ({ username: 'alice' }), db: 2 }),
    )
    await connection.open()
    expect(received).toEqual(['auth alice ', 'hello 2', 'select 2'])
  })

  it('does not reveal the password if AUTH has been renamed', async () => {
    const unknown = "-ERR unknown command 'auth', with args beginning with: 'hunter2' "
    const open1 = await scripted({ auth: unknown })
    const credentials = () => ({ password: 'hunter2' })
    await open(() => at(open1.port, { credentials })).connection.open()
    const closed = await scripted({ auth: unknown, hello: '-NOAUTH Authentication required.' })
    const refused = open(() => at(closed.port, { credentials })).connection.open()
    await expect(refused).rejects.toThrow(
      /^NOAUTH Authentication required\. \(AUTH was refused: ERR unknown command …\)$/,
    )
  })

  it('reports the error of a server that refuses the connection', async () => {
    const denied = '-DENIED Protected mode: no password is set for the default user.\r\n'
    const { port } = await scripted({}, denied)
    const credentials = () => ({ password: 'x' })
    const { connection } = open(() => at(port, { credentials }))
    await expect(connection.open()).rejects.toThrow('DENIED Protected mode')
  })

  it('uses the latest credentials', async () => {
    const { port, received } = await scripted({})
    const credentials: ServerTarget['credentials'] = (authenticate) => {
      void authenticate({ password: 'newer' })
      return { password: 'older' }
    }
    const { connection } = open(() => at(port, { credentials }))
    await connection.open()
    expect(received).toEqual(['auth newer', 'hello 2'])
  })

  it('runs over a socket from createSocket', async () => {
    const { port, received } = await scripted({ get: '$3\r\nabc' })
    const made: Socket[] = []
    const createSocket = async (): Promise<Socket> => {
      const socket = connect(port, '127.0.0.1')
      made.push(socket)
      await once(socket, 'connect')
      return socket
    }
    const { connection } = open(() => at(1, { createSocket }))
    await connection.open()
    expect(await request(connection, 'get', ['x'])).toBe('abc')
    expect(received).toEqual(['hello 2', 'get x'])
    connection.destroy()
    expect(made.map(({ destroyed }) => destroyed)).toEqual([true])
  })
})

describe('batching of writes', () => {
  /** The number of commands in each write, if `count` are sent after a read with `replies`. */
  async function writesAfter(replies: number, count: number): Promise<number[]> {
    const { port } = await scripted({ silent: '', flush: '+OK\r\n'.repeat(replies).trim() })
    const socket = connect(port, '127.0.0.1')
    const { connection } = open(() => at(1, { createSocket: async () => socket }))
    await connection.open()
    const send = (name: string, length: number) =>
      Promise.all(Array.from({ length }, () => request(connection, name)))
    await Promise.all([send('silent', replies - 1), send('flush', 1)])
    const write = vi.spyOn(socket, 'write')
    await send('ping', count)
    return write.mock.calls.map(([text]) => String(text).split('ping').length - 1)
  }

  it('writes the first command after a single reply at once', async () => {
    expect(await writesAfter(1, 20)).toEqual([1, 16, 3])
  })

  it('batches all commands after several replies', async () => {
    expect(await writesAfter(2, 20)).toEqual([16, 4])
  })
})

describe('a failed connection reports the cause without the password:', () => {
  const SECRET = 'hunter2-and-more'
  const credentials = () => ({ password: SECRET })

  /** The error message that the user sees. */
  async function received(target: ServerTarget): Promise<string> {
    const { connection } = open(() => target)
    const error = await connection.open().then(
      () => undefined,
      (refusal: unknown) => refusal,
    )
    expect(error, 'the connection was made').toBeDefined()
    const { message } = engineError('connect', toFailure(error, false))
    expect(message).not.toContain('hunter2')
    return message
  }

  /** A server that sends these bytes and closes, either on connect or on the first data. */
  async function startRawServer(bytes: Buffer | string, when: 'connect' | 'data'): Promise<number> {
    const server = createServer((socket) => {
      socket.on('error', () => {})
      const say = (): unknown => socket.end(bytes)
      if (when === 'connect') say()
      else socket.once('data', say)
    }).listen(0, '127.0.0.1')
    await once(server, 'listening')
    ends.push(() => server.close())
    return (server.address() as AddressInfo).port
  }

  it('a wrong password, as distinct from a missing one', async () => {
    const hello = '-NOAUTH HELLO must be called with the client already authenticated'
    const { port } = await scripted({ auth: '-WRONGPASS invalid username-password pair', hello })
    for (let run = 0; run < 20; run += 1) {
      expect(await received(at(port, { credentials }))).toMatch(
        /rejected the username or password.*\(WRONGPASS/,
      )
    }
    const none = await scripted({ hello })
    expect(await received(at(none.port))).toMatch(/requires a password, but none was given/)
  })

  it('a password that the server echoes in its error', async () => {
    // Cut off in the middle, as servers do with long arguments.
    const auth = "-ERR unknown command 'auth', with args beginning with: 'hunter2-and"
    const { port } = await scripted({ auth, hello: '-NOAUTH Authentication required.' })
    expect(await received(at(port, { credentials }))).toMatch(/rejected the one given/)
  })

  it('a proxy that accepts connections but has no backend', async () => {
    const port = await startRawServer('', 'data')
    expect(await received(at(port))).toMatch(/without replying: it may require TLS.*or be a proxy/)
  })

  it('a server that has reached maxclients and closes the connection immediately', async () => {
    const port = await startRawServer('-ERR max number of clients reached\r\n', 'connect')
    for (let run = 0; run < 50; run += 1) {
      expect(await received(at(port, { credentials, db: 1 }))).toMatch(
        /raise maxclients.*\(ERR max/,
      )
    }
  })

  it('a port that requires TLS, or is not Redis', async () => {
    const alert = await startRawServer(Buffer.from([21, 3, 1, 0, 2, 2, 70]), 'data')
    expect(await received(at(alert))).toMatch(/requires TLS on this port/)
    const web = await startRawServer(`HTTP/1.1 400 Bad Request ${SECRET}`, 'data')
    expect(await received(at(web))).toMatch(/not Redis or Valkey; check the host and port/)
  })

  it('a credentials provider that fails', async () => {
    const { port, received: commands } = await scripted({})
    const failing = () => Promise.reject(new Error('AWS said no'))
    expect(await received(at(port, { credentials: failing }))).toMatch(
      /could not be obtained.*AWS said no/,
    )
    expect(commands).toEqual([])
  })
})

it.each([
  "-ERR unknown command 'hello'",
  "-unsupported command 'HELLO'",
  '-ERR unsupported command `hello`',
  '-NOPROTO unsupported protocol version',
  '-NOPERM this user has no permissions',
])('connects through a proxy that replies to HELLO with %s', async (hello) => {
  const { port, received } = await scripted({ hello, get: '$3\r\nabc' })
  const { connection } = open(() => at(port))
  await connection.open()
  expect(await request(connection, 'get', ['x'])).toBe('abc')
  expect(received).toEqual(['hello 2', 'ping', 'get x'])
})

it('reports which step of the access check is pending', async () => {
  const { connection } = open(() => at(1, { credentials: () => new Promise(() => {}) }))
  connection.open().catch(() => {})
  await new Promise((resolve) => setImmediate(resolve))
  expect(connection.pendingStep).toMatch(/credentials provider has not returned yet/)
})

it('closes the connection on a malformed reply, and rejects all pending commands', async () => {
  const { port } = await scripted({ get: '$x' })
  const { connection, lost } = open(() => at(port))
  await connection.open()
  const answers = await Promise.allSettled([1, 2].map(() => request(connection, 'get', ['x'])))
  expect(answers.map(({ status }) => status)).toEqual(['rejected', 'rejected'])
  expect(lost).toEqual([expect.stringContaining('not valid RESP')])
  await expect(request(connection, 'get', ['x'])).rejects.toThrow('the connection is closed')
})

it('unlinks a completed command from the commands sent after it', async () => {
  const { port } = await scripted({})
  const { connection } = open(() => at(port))
  await connection.open()
  const sent: Command[] = []
  const answers = [1, 2, 3].map(
    () =>
      new Promise((answered, refused) => {
        const command: Command = {
          name: 'get',
          args: [],
          asking: false,
          onReply: answered,
          onError: refused,
        }
        sent.push(command)
        connection.send(command)
      }),
  )
  expect(sent[0]?.nextInFlight).toBe(sent[1])
  await Promise.all(answers)
  expect(sent.map(({ nextInFlight }) => nextInFlight)).toEqual([undefined, undefined, undefined])
})
