// @module-tag full
// @module-tag ecosystem
// @module-tag postgresql
import { neon, neonConfig, Pool, type PoolClient } from '@neondatabase/serverless'
import { drizzle } from 'drizzle-orm/neon-http'
import { connect, type Holdfast } from 'holdfast'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { type RunningPostgres, startPostgres } from '../../support/servers/postgres.ts'
import { until } from '../../support/until.ts'
import { type NeonProxy, startNeonProxy } from './neon-proxy.ts'

const OPTIONS = { commandTimeoutMs: 10_000, requestTimeoutMs: 30_000 }

let server: RunningPostgres
let proxy: NeonProxy

beforeAll(async () => {
  // The log has the text of every statement, without its parameters.
  server = await startPostgres({ settings: ['log_statement=all', 'log_parameter_max_length=0'] })
  proxy = await startNeonProxy(server)
  Object.assign(neonConfig, {
    fetchEndpoint: `http://${proxy.address}/sql`,
    wsProxy: () => proxy.address,
    useSecureWebSocket: false,
  })
})
afterAll(async () => {
  await proxy[Symbol.asyncDispose]()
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

  const key = `order:${lease.fence}`
  await holder.once(key, () => 'secret')
  expect(await waiter.once(key, () => 'repeated')).toBe('secret')
  expect(server.log()).toContain('holdfast.write_record')
  expect(server.log()).not.toContain('secret')
}

it("installs the schema and keeps the queue order through Neon's HTTP driver", async () => {
  await expectHandoff(() => connect(neon(proxy.url), OPTIONS))
})

it("keeps the queue order through Drizzle on Neon's HTTP driver", async () => {
  await expectHandoff(() => connect(drizzle(neon(proxy.url)), OPTIONS))
})

it.each([neonConfig.pipelineConnect, false] as const)(
  "keeps the queue order through Neon's WebSocket pool, with pipelineConnect: %s",
  async (pipelineConnect) => {
    neonConfig.pipelineConnect = pipelineConnect
    const pool = new Pool({ connectionString: proxy.url })
    try {
      await expectHandoff(() => connect(pool, OPTIONS))
    } finally {
      await pool.end()
    }
  },
)

it("rejects a listener that leaves a transaction open on Neon's WebSocket pool", async () => {
  neonConfig.pipelineConnect = 'password'
  const pool = new Pool({ connectionString: proxy.url })
  pool.on('connect', (connection: PoolClient) => void connection.query('BEGIN'))
  await expect(connect(pool, OPTIONS)).rejects.toThrow(/transaction/)
  await pool.end()
})
