// @module-tag full
// @module-tag ecosystem
// @module-tag postgresql
import { once } from 'node:events'
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import { connect as connectTcp } from 'node:net'
import { pipeline } from 'node:stream'
import { json } from 'node:stream/consumers'
import { neon, neonConfig, Pool } from '@neondatabase/serverless'
import { connect, type Holdfast } from 'holdfast'
import pg from 'pg'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { createWebSocketStream, WebSocket, WebSocketServer } from 'ws'
import { freePort } from '../../support/servers/ports.ts'
import { type RunningPostgres, startPostgres } from '../../support/servers/postgres.ts'
import { until } from '../../support/until.ts'

const OPTIONS = { commandTimeoutMs: 10_000, requestTimeoutMs: 30_000 }

let server: RunningPostgres
let backend: pg.Pool
let proxy: Server

// The real driver and a real database, with a local substitute for Neon's proxy between them.
beforeAll(async () => {
  server = await startPostgres()
  backend = new pg.Pool({ connectionString: server.url, types: { getTypeParser: () => String } })
  backend.on('error', () => {})
  const reply = async (request: IncomingMessage, response: ServerResponse) => {
    response.setHeader('connection', 'close')
    try {
      const { query, params } = (await json(request)) as { query: string; params: string[] }
      // Like Neon, accept only one statement per request.
      const statement = { text: query, values: params, rowMode: 'array', queryMode: 'extended' }
      const { rows, fields } = await backend.query(statement)
      response.end(JSON.stringify({ rows, fields }))
    } catch (error) {
      const { message, code } = error as pg.DatabaseError
      response.writeHead(400).end(JSON.stringify({ message, code }))
    }
  }
  proxy = createServer((request, response) => void reply(request, response))
  new WebSocketServer({ server: proxy }).on('connection', (socket) => {
    const stream = createWebSocketStream(socket)
    pipeline(stream, connectTcp(server.port, '127.0.0.1'), stream, () => {})
  })
  const port = await freePort()
  await once(proxy.listen(port, '127.0.0.1'), 'listening')
  Object.assign(neonConfig, {
    fetchEndpoint: `http://127.0.0.1:${port}/sql`,
    wsProxy: () => `127.0.0.1:${port}`,
    webSocketConstructor: WebSocket,
    useSecureWebSocket: false,
    pipelineConnect: false,
  })
})
afterAll(async () => {
  proxy.close()
  await backend.end()
  await server[Symbol.asyncDispose]()
})

async function expectHandoff(open: () => Promise<Holdfast>): Promise<void> {
  await using holder = await open()
  await using waiter = await open()
  const lease = await holder.mutex('report').acquire()
  const next = waiter.mutex('report').acquire()
  await until(async () => (await holder.inspect('report'))?.waiting, { what: 'the waiter' })
  await lease.renew()
  await lease.release()
  expect(await holder.mutex('report').tryAcquire()).toBe(null)
  expect((await next).fence).toBeGreaterThan(lease.fence)
  await (await next).release()
}

it("installs the schema and keeps the queue order through Neon's HTTP driver", async () => {
  await expectHandoff(() => connect(neon(server.url), OPTIONS))
})

it("keeps the queue order through Neon's WebSocket pool", async () => {
  const pool = new Pool({ connectionString: server.url })
  try {
    await expectHandoff(() => connect(pool, OPTIONS))
  } finally {
    await pool.end()
  }
})
