/** A service on the server that SERVER names. `/gated` holds a lock until SIGUSR2. */
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import http from 'node:http'
import http2 from 'node:http2'
import https from 'node:https'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect, shutDownOnSignal } from 'holdfast'
import { schedule } from 'holdfast/schedule'

const { SERVER = 'http', FINISH_MS = 600_000, ON_CLOSED = 'succeeds', JOB, PORT } = process.env
const finishMs = Number(FINISH_MS)
const options = { ttlMs: 60_000, requestTimeoutMs: 60_000 }
const holdfast = await connect(options)
const other = await connect(options)

const gate = once(process, 'SIGUSR2')
async function gated({ signal }) {
  console.log('working')
  await Promise.race([gate, once(signal, 'abort')])
}

const routes = {
  '/': () => holdfast.mutex(randomUUID()).run(() => sleep(2, 'done')),
  '/gated': () => holdfast.mutex('gated').run(gated),
  '/hung': () => holdfast.mutex('hung').run(() => new Promise(() => console.log('working'))),
  // Opens the gate when `close` rejects this call.
  '/waiter': () => {
    console.log('waiting')
    return routes['/gated']().finally(() => process.emit('SIGUSR2'))
  },
  '/late': async () => {
    console.log('accepted')
    while (server.listening) await sleep(10)
    return await routes['/']()
  },
  '/large': () => Buffer.alloc(64_000_000),
  '/other': async () => {
    console.log('working')
    await gate
    return await other.mutex('other').run(() => 'done')
  },
}

async function respond(request, response) {
  if (request.url === '/cookies') {
    response
      .writeHead(200, [
        ['set-cookie', 'a=1'],
        ['set-cookie', 'b=2'],
      ])
      .end()
    return
  }
  try {
    response.end(await routes[request.url]())
  } catch (error) {
    response.writeHead(503).end(error.code)
  }
}

const handler = (request, response) => void respond(request, response)
const tls = () => ({ key: readFileSync(process.env.KEY), cert: readFileSync(process.env.CERT) })
const address = { port: Number(PORT), host: '127.0.0.1' }
let fastify
const servers = {
  http: () => http.createServer(handler).listen(address),
  https: () => https.createServer(tls(), handler).listen(address),
  h2c: () => http2.createServer(handler).listen(address),
  h2: () => http2.createSecureServer({ ...tls(), allowHTTP1: true }, handler).listen(address),
  express: async () => (await import('express')).default().use(handler).listen(address),
  async fastify() {
    fastify = (await import('fastify')).default()
    await fastify.post('/', routes['/']).listen(address)
    return fastify.server
  },
  async ws() {
    const { WebSocketServer } = await import('ws')
    const own = await servers.fastify()
    new WebSocketServer({ server: own }).on('connection', (socket) => socket.send('hello'))
    return own
  },
}
const server = await servers[SERVER]()
// Only the shutdown may end an idle connection.
server.keepAliveTimeout = 600_000
server.headersTimeout = server.requestTimeout = 0
if (!server.listening) await once(server, 'listening')

const jobs = {
  gated,
  /** Uses the other instance after the last request has ended. */
  async crossing(context) {
    await jobs.outlasting(context)
    await other.mutex('other').run(() => {})
  },
  /** Is still running when Holdfast starts to close. */
  async outlasting({ signal }) {
    console.log('working')
    await once(server, 'close')
    await sleep(100, undefined, { signal })
  },
}
if (JOB) schedule(holdfast, `job-${process.pid}`, { everyMs: 1000 }, jobs[JOB])

const onClosed = {
  async succeeds() {
    await fastify?.close()
    console.log('closed')
  },
  throws() {
    throw new Error('The pool is broken.')
  },
  hangs: () => new Promise(() => {}),
}[ON_CLOSED]

// Without OTHER_FINISH_MS, this call must not add the default to the deadline.
const { OTHER_FINISH_MS } = process.env
shutDownOnSignal(other, OTHER_FINISH_MS ? { finishMs: Number(OTHER_FINISH_MS) } : {})
shutDownOnSignal(holdfast, { servers: [server], finishMs, onClosed })
console.log('listening')
