import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import { connect as connectTcp } from 'node:net'
import { join } from 'node:path'
import { pipeline } from 'node:stream'
import { json } from 'node:stream/consumers'
import pg from 'pg'
import { createWebSocketStream, WebSocketServer } from 'ws'
import { freePort } from '../../support/servers/ports.ts'
import type { RunningPostgres } from '../../support/servers/postgres.ts'

export interface NeonProxy extends AsyncDisposable {
  /** Where the proxy listens, as host and port. */
  readonly address: string
  /** The database's URL for Neon's clients. */
  readonly url: string
}

/** Adds a user whose login is a plain password, as on Neon, which `pipelineConnect` relies on. */
async function addPasswordUser(server: RunningPostgres, backend: pg.Pool): Promise<string> {
  await backend.query("CREATE ROLE neon LOGIN SUPERUSER PASSWORD 'neon'")
  const rules = join(server.data, 'pg_hba.conf')
  writeFileSync(rules, `host all neon 127.0.0.1/32 password\n${readFileSync(rules, 'utf8')}`)
  await backend.query('SELECT pg_reload_conf()')
  return Object.assign(new URL(server.url), { username: 'neon', password: 'neon' }).href
}

/** A local substitute for Neon's proxy, between the real driver and a real database. */
export async function startNeonProxy(server: RunningPostgres): Promise<NeonProxy> {
  const types = { getTypeParser: () => String }
  const backend = new pg.Pool({ connectionString: server.url, types })
  backend.on('error', () => {})
  const url = await addPasswordUser(server, backend)
  const reply = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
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
  const proxy = createServer((request, response) => void reply(request, response))
  new WebSocketServer({ server: proxy }).on('connection', (socket) => {
    const stream = createWebSocketStream(socket)
    pipeline(stream, connectTcp(server.port, '127.0.0.1'), stream, () => {})
  })
  const port = await freePort()
  await once(proxy.listen(port, '127.0.0.1'), 'listening')
  return {
    address: `127.0.0.1:${port}`,
    url,
    async [Symbol.asyncDispose]() {
      proxy.close()
      await backend.end()
    },
  }
}
