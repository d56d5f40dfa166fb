// @module-tag postgresql
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { connect } from 'holdfast'
import pg from 'pg'
import { beforeAll, expect, it, onTestFinished } from 'vitest'
import { startRelay } from '../../../scripts/servers/relay.mjs'
import { until } from '../../support/until.ts'
import { databases, handOver } from './databases.ts'

const cluster = databases()

/** No timeout may close a socket while a test waits for that. */
const PATIENT = { connectTimeoutMs: 600_000, commandTimeoutMs: 600_000 }

beforeAll(async () => {
  await cluster.owner.query("CREATE ROLE app LOGIN SUPERUSER PASSWORD 'token'")
  const rules = join(cluster.server.data, 'pg_hba.conf')
  await writeFile(rules, `host all app all scram-sha-256\n${await readFile(rules, 'utf8')}`)
  await cluster.owner.query('SELECT pg_reload_conf()')
  const isRefused = async () => {
    const client = new pg.Client({ ...settings(cluster.server.port, 'postgres'), password: 'no' })
    const [{ status }] = await Promise.allSettled([client.connect()])
    await client.end()
    return status === 'rejected'
  }
  await until(isRefused, { what: 'the new rules' })
})

function settings(port: number, database: string): pg.ClientConfig {
  return { host: '127.0.0.1', port, user: 'app', database }
}

/** A pool that gets its password from a token service, behind a relay that counts the sockets. */
async function setUp() {
  const database = await cluster.database('login')
  const relay = await startRelay(cluster.server.port)
  onTestFinished(() => relay[Symbol.asyncDispose]())
  const tokens = { isFailing: false, failures: 0 }
  const pool = new pg.Pool({
    ...settings(relay.port, database.databaseName),
    idleTimeoutMillis: 0,
    async password() {
      if (!tokens.isFailing) return 'token'
      tokens.failures += 1
      throw new Error('Could not load credentials')
    },
  })
  onTestFinished(() => pool.end())
  const untilOpen = (count: number) =>
    until(() => relay.open === count, { what: `${count} open sockets`, timeoutMs: 10_000 })
  return { url: relay.urlFor(database('app')), pool, tokens, untilOpen }
}

it('leaves no socket if the password function throws in the first login', async () => {
  const { pool, tokens, untilOpen } = await setUp()
  tokens.isFailing = true
  await expect(connect(pool, PATIENT)).rejects.toThrow('Could not load credentials')
  await untilOpen(0)
})

it('leaves no socket if the URL lacks the password', async () => {
  const { url, untilOpen } = await setUp()
  await expect(connect(url, PATIENT)).rejects.toThrow('requires a password')
  await untilOpen(0)
})

it('shares the open connection while the password function throws', async () => {
  const { pool, tokens, untilOpen } = await setUp()
  let logins = 0
  pool.on('connect', () => void (logins += 1))
  await using holdfast = await connect(pool, PATIENT)
  const lease = await holdfast.mutex('held').acquire()
  tokens.isFailing = true
  // Unlike a lock call, this one is not retried.
  const reads = Array.from({ length: 50 }, (_, key) => holdfast.engine.inspect(`key:${key}`))
  await Promise.all([...reads, lease.renew()])
  expect(tokens.failures).toBeGreaterThan(0)
  expect(tokens.failures).toBeLessThan(20)
  await untilOpen(logins)
})

it("leaves no socket of the listener's, and a waiter still gets its lock", async () => {
  const { pool, tokens, untilOpen } = await setUp()
  pool.options.max = 1
  await using holdfast = await connect(pool, PATIENT)
  tokens.isFailing = true
  await handOver(holdfast)
  await until(() => tokens.failures > 0, { what: "the listener's login" })
  await untilOpen(1)
})
