// @module-tag redis
// @module-tag openssl
// @module-tag ecosystem
/** What `shutDownOnSignal` waits for. Without FINISH_MS, a needless wait makes a test time out. */
import { once } from 'node:events'
import { Agent, get, type IncomingMessage } from 'node:http'
import { connect as connectHttp2 } from 'node:http2'
import { createConnection, type Socket } from 'node:net'
import { buffer, text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect as connectTls } from 'node:tls'
import { connect } from 'holdfast'
import { describe, expect, it } from 'vitest'
import { until } from '../../support/until.ts'
import { type Service, useProject } from './project.ts'

const deploy = useProject()
const LOG = ['listening', 'working', 'closed']
const DESTROYED = expect.stringMatching(/destroyed 1 open connection\b.*onDrain/)

async function request(url: string): Promise<IncomingMessage> {
  const [response] = await once(get(url, { agent: new Agent({ keepAlive: true }) }), 'response')
  return response as IncomingMessage
}

async function portClosed({ port }: Service): Promise<void> {
  const isClosed = async (): Promise<boolean> => {
    const socket = createConnection(port, '127.0.0.1')
    const [{ status }] = await Promise.allSettled([once(socket, 'connect')])
    socket.destroy()
    return status === 'rejected'
  }
  await until(isClosed, { what: 'the port to close', timeoutMs: 60_000, everyMs: 50 })
}

describe.concurrent('connections', () => {
  it.each(['http', 'https', 'h2'])('ends the idle and unused ones of %s', async (SERVER) => {
    const service = await deploy({ SERVER })
    await using program = await service.start()
    const address = { port: service.port, host: '127.0.0.1', ca: service.ca }
    const open = (): Socket => (service.ca ? connectTls(address) : createConnection(address))
    const unused = [createConnection(address), open()].map((socket) => text(socket))
    const idle = open()
    idle.write('GET / HTTP/1.1\r\nHost: test\r\n\r\n')
    await once(idle, 'readable')
    expect(await program.end('SIGTERM')).toBe(0)
    expect(await text(idle)).toMatch(/^HTTP\/1.1 200 .*keep-alive/is)
    expect(await Promise.all(unused)).toEqual(['', ''])
  })

  it('sends all of a large response to a slow client', async () => {
    const service = await deploy()
    await using program = await service.start()
    const response = await request(`${service.origin}/large`)
    program.child.kill('SIGTERM')
    await portClosed(service)
    // The client stalls for longer than a connection may be idle.
    await sleep(2500)
    expect((await buffer(response)).length).toBe(64_000_000)
    expect(await program.end()).toBe(0)
  })

  it('ends one after its next response, without changing a list of headers', async () => {
    const service = await deploy()
    await using program = await service.start()
    const socket = createConnection(service.port, '127.0.0.1')
    // The unfinished request keeps the connection from counting as idle.
    socket.write('GET /cookies HTTP/1.1\r\nHost: test\r\n')
    const response = text(socket)
    program.child.kill('SIGTERM')
    await portClosed(service)
    socket.write('\r\n')
    expect(await response).toMatch(/^HTTP\/1.1 200 .*a=1.*b=2.*connection: close/is)
    expect(await program.end()).toBe(0)
  })

  it("keeps every instance open for another instance's server", async () => {
    const service = await deploy()
    await using program = await service.start()
    const response = request(`${service.origin}/other`)
    await program.waitForLine(/^working$/)
    program.child.kill('SIGTERM')
    await portClosed(service)
    program.child.kill('SIGUSR2')
    expect(await text(await response)).toBe('done')
    expect([await program.end(), program.lines]).toEqual([0, LOG])
  })

  it.each(['h2c', 'h2'])('finishes a stream of %s, and ends its session', async (SERVER) => {
    const service = await deploy({ SERVER })
    await using program = await service.start()
    const session = connectHttp2(service.origin, { ca: service.ca })
    const body = text(session.request({ ':path': '/other' }))
    await program.waitForLine(/^working$/)
    program.child.kill('SIGTERM')
    await once(session, 'goaway')
    program.child.kill('SIGUSR2')
    expect(await body).toBe('done')
    expect([await program.end(), program.lines]).toEqual([0, LOG])
  })
})

it.concurrent.each([
  ['is idle', {}],
  ['was given a shorter finishMs', { OTHER_FINISH_MS: '0' }],
])('lets a running job use another instance that %s', async (_, settings) => {
  const service = await deploy({ JOB: 'crossing', ...settings })
  await using program = await service.start()
  expect(await program.end('SIGTERM')).toBe(0)
  expect(await service.runs()).toEqual(['succeeded'])
})

describe.concurrent('the deadline', () => {
  it.each(['h2c', 'h2'])('ends an open stream of %s', async (SERVER) => {
    const service = await deploy({ SERVER, FINISH_MS: '1000' })
    await using program = await service.start()
    const session = connectHttp2(service.origin, { ca: service.ca })
    const stream = session.request({ ':path': '/other' }).resume()
    // The connection can end with or without a reset.
    const ended = Promise.allSettled([once(session, 'close'), once(stream, 'close')])
    await program.waitForLine(/^working$/)
    expect(await program.end('SIGTERM')).toBe(0)
    expect(program.lines.toSorted()).toEqual(['closed', 'listening', DESTROYED, 'working'])
    await ended
  })

  it("ends an open WebSocket, so that Fastify's close finishes", async () => {
    const service = await deploy({ SERVER: 'ws', FINISH_MS: '1000' })
    await using program = await service.start()
    const headers = {
      connection: 'upgrade',
      upgrade: 'websocket',
      'sec-websocket-version': '13',
      'sec-websocket-key': Buffer.alloc(16).toString('base64'),
    }
    const [, socket, head] = await once(get(service.origin, { headers }), 'upgrade')
    const rest = text(socket)
    expect(await program.end('SIGTERM')).toBe(0)
    expect(program.lines.toSorted()).toEqual(['closed', 'listening', DESTROYED])
    expect(`${head}${await rest}`).toContain('hello')
  })

  it('rejects a waiting request first, and lets the holder finish', async () => {
    const service = await deploy({ FINISH_MS: '2000' })
    await using program = await service.start()
    const holder = request(`${service.origin}/gated`)
    await program.waitForLine(/^working$/)
    const waiter = request(`${service.origin}/waiter`).then(text)
    await program.waitForLine(/^waiting$/)
    expect(await program.end('SIGTERM')).toBe(0)
    expect([(await holder).resume().statusCode, await waiter]).toEqual([200, 'HOLDFAST_CLOSED'])
  })

  it('aborts a job and a request, which still gets its response', async () => {
    const service = await deploy({ JOB: 'gated', FINISH_MS: '500' })
    await using program = await service.start()
    const body = request(`${service.origin}/gated`).then(text)
    await until(() => program.all(/^working$/).length === 2, {
      what: 'the request',
      timeoutMs: 60_000,
    })
    expect(await program.end('SIGTERM')).toBe(0)
    expect(await body).toBe('HOLDFAST_CLOSED')
    expect(await service.runs()).toEqual(['interrupted'])
  })

  it('reports work that does not stop, and leaves its lock held', async () => {
    const service = await deploy({ FINISH_MS: '0' })
    await using program = await service.start()
    const response = Promise.allSettled([request(`${service.origin}/hung`)])
    await program.waitForLine(/^working$/)
    expect(await program.end('SIGTERM')).toBe(0)
    expect(await response).toMatchObject([{ reason: { code: 'ECONNRESET' } }])
    expect(program.all(/closed-during-work/)).toHaveLength(1)
    await using observer = await connect(service.url)
    expect(await observer.mutex('hung').tryAcquire()).toBeNull()
  })

  it.each(['a job', 'a job and a request'])('comes with a second Ctrl-C, for %s', async (work) => {
    const service = await deploy({ JOB: 'gated' })
    await using program = await service.start()
    const requests = work === 'a job' ? [] : [request(`${service.origin}/gated`).then(text)]
    await until(() => program.all(/^working$/).length > requests.length, {
      what: work,
      timeoutMs: 60_000,
    })
    program.child.kill('SIGINT')
    await portClosed(service)
    expect([await program.end('SIGINT'), program.all(/^closed$/).length]).toEqual([0, 1])
    expect(await Promise.all(requests)).toEqual(requests.map(() => 'HOLDFAST_CLOSED'))
    expect(await service.runs()).toEqual(['interrupted'])
  })
})

it.concurrent.each([
  ['throws', /onClosed failed.*The pool is broken/],
  ['hangs', /onClosed failed.*did not finish within 2000 ms/],
])('exits with code 1 if onClosed %s', async (ON_CLOSED, message) => {
  await using program = await (await deploy({ ON_CLOSED })).start()
  expect(await program.end('SIGTERM')).toBe(1)
  expect(program.all(message)).toHaveLength(1)
})
