// @module-tag postgresql
// @module-tag linux
import { postgres, postgresSchema } from 'holdfast/postgres'
import pg from 'pg'
import { describe, expect, it, onTestFinished } from 'vitest'
import { until } from '../../support/until.ts'
import { databases } from './databases.ts'
import { sql } from './recovery/helpers.ts'

/** Like `pg` 8.16, it reports its transaction status only through protocol messages. */
class OlderClient extends pg.Client {
  constructor(options?: pg.ClientConfig) {
    super(options)
    Object.assign(this, { getTransactionStatus: undefined })
  }
}

describe("an older pg pool's connection that stops responding", () => {
  const { database } = databases()

  it.each([
    ['after the engine was created', {}, true],
    ['before that, with query_timeout', { query_timeout: 3000 }, false],
  ])('is replaced if the application last used it %s', async (_, config, isEngineFirst) => {
    const url = (await database('older'))()
    await sql(url, postgresSchema())
    const pool = new pg.Pool({
      connectionString: url,
      Client: OlderClient,
      max: 1,
      idleTimeoutMillis: 0,
      ...config,
    })
    const openEngine = () => postgres(pool, { direct: false })
    const early = isEngineFirst ? openEngine() : undefined
    const { rows } = await pool.query<{ pid: number }>('SELECT pg_backend_pid() AS pid')
    const { pid } = rows[0]!
    const engine = early ?? openEngine()
    process.kill(pid, 'SIGSTOP')
    onTestFinished(async () => {
      process.kill(pid, 'SIGCONT')
      await engine.close()
      await pool.end()
    })
    const isServed = async () => (await engine.inspect('a')) === null
    await until(isServed, { what: 'a new connection', timeoutMs: 20_000 })
    expect(pool.totalCount).toBe(1)
  })
})
