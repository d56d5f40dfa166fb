// @module-tag redis
// @module-tag postgresql
import { X509Certificate } from 'node:crypto'
import { chownSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { connect, createHoldfast, type Holdfast } from 'holdfast'
import { postgres as postgresEngine } from 'holdfast/postgres'
import { redis as redisEngine } from 'holdfast/redis'
import { Redis } from 'ioredis'
import pg from 'pg'
import { beforeAll, expect, it, onTestFinished } from 'vitest'
import { behindRelay } from '../support/network/relayed.ts'
import { type Certificates, makeCertificates } from '../support/servers/certificates.ts'
import { type RunningPostgres, startPostgres } from '../support/servers/postgres.ts'
import { freePort, startServer } from '../support/servers/servers.ts'
import { until } from '../support/until.ts'

const NEVER_MS = 600_000

let postgres: RunningPostgres
let certificates: Certificates

beforeAll(async () => {
  ;[postgres, certificates] = await Promise.all([startPostgres(), makeCertificates()])
  const { uid, gid } = statSync(postgres.data)
  for (const [name, file] of Object.entries({ crt: certificates.cert, key: certificates.key })) {
    writeFileSync(join(postgres.data, `server.${name}`), readFileSync(file), { mode: 0o600 })
    chownSync(join(postgres.data, `server.${name}`), uid, gid)
  }
  writeFileSync(join(postgres.data, 'postgresql.conf'), 'ssl=on\n', { flag: 'a' })
  await postgres.stop('shutdown')
  await postgres.start()
  return async () => {
    await Promise.all([postgres[Symbol.asyncDispose](), certificates.remove()])
  }
})

async function startRedis(args: string[] = []) {
  const server = await startServer({ args })
  onTestFinished(() => server.stop())
  return server
}

const work = (holdfast: Holdfast) => holdfast.mutex('a').run(() => 'done')

it('connects over TLS with a round trip of 180 ms and a login of 1.2 s', async () => {
  const relay = await behindRelay(postgres.url, 1200, 90)
  const url = `${relay.url}?sslmode=verify-full&sslrootcert=${certificates.ca}`
  await using holdfast = await connect(url, { requestTimeoutMs: 20_000 })
  expect(await work(holdfast)).toBe('done')
})

it('waits for a server that takes over 5 s to accept a connection', async () => {
  const redis = await behindRelay((await startRedis()).url, NEVER_MS)
  const relay = await behindRelay(postgres.url)
  await using idle = await connect(relay.url, { commandTimeoutMs: 2700 })
  relay.connectMs = 6000
  relay.dropConnections()
  const pool = new pg.Pool({ connectionString: relay.url, max: 1 })
  await using lazy = createHoldfast({ url: relay.url, commandTimeoutMs: 2700 })
  const fresh = [relay.url, pool, redis.url].map(async (target) => {
    await using holdfast = await connect(target as string)
    return await work(holdfast)
  })
  await until(() => redis.connections > 0, { what: 'the first attempt' })
  redis.connectMs = 0
  expect(await Promise.all([...fresh, work(lazy), work(idle)])).toEqual(Array(5).fill('done'))
  await pool.end()
})

it("waits for the first connection of the application's pool", async () => {
  const relay = await behindRelay(postgres.url, 7500)
  await (await connect(postgres.url)).close()
  const pool = new pg.Pool({ connectionString: relay.url, max: 1 })
  onTestFinished(() => pool.end())
  const engine = () => postgresEngine(pool, { connectTimeoutMs: NEVER_MS })
  await using patient = createHoldfast({ engine: engine(), namespace: 'waking' })
  await using limited = createHoldfast({ engine: engine(), requestTimeoutMs: 100 })
  const result = work(patient)
  await expect(limited.inspect('a')).rejects.toMatchObject({ transient: true })
  relay.connectMs = 0
  expect(await result).toBe('done')
})

it("waits for a later connection of an engine on the application's pool", {
  tags: ['full'],
}, async () => {
  const relay = await behindRelay(postgres.url)
  const pool = new pg.Pool({ connectionString: relay.url, max: 1, idleTimeoutMillis: 1 })
  onTestFinished(() => pool.end())
  const engine = postgresEngine(pool, { connectTimeoutMs: NEVER_MS })
  await using holdfast = createHoldfast({ engine })
  await holdfast.inspect('waking')
  await until(() => relay.open === 0, { what: 'the idle connection to close' })
  relay.connectMs = 7500
  expect(await holdfast.inspect('waking')).toBeNull()
})

it("waits for the first connection with the application's Redis client", async () => {
  const relay = await behindRelay((await startRedis()).url, 7500)
  const client = new Redis(relay.url, { lazyConnect: true })
  const engine = redisEngine(client, { connectTimeoutMs: NEVER_MS })
  await using holdfast = createHoldfast({ engine })
  const result = work(holdfast)
  await until(() => relay.connections > 0, { what: 'the first attempt' })
  relay.connectMs = 0
  expect(await result).toBe('done')
})

it('names the setting if connecting times out', async () => {
  const { url } = await behindRelay(postgres.url, NEVER_MS)
  await expect(connect(`${url}?connect_timeout=1`)).rejects.toThrow(/1000 ms.*connectTimeoutMs/)
})

it('keeps requestTimeoutMs and recovers while connection attempts hang', async () => {
  await (await connect(postgres.url)).close()
  const relay = await behindRelay(postgres.url, NEVER_MS)
  const url = `${relay.url}?connect_timeout=0&connection_limit=3&requestTimeoutMs=100`
  await using holdfast = createHoldfast({ url })
  await expect(holdfast.inspect('a')).rejects.toMatchObject({ transient: true })
  await until(() => relay.connections >= 2, { what: 'a full pool' })
  relay.connectMs = 0
  await until(() => holdfast.inspect('a').then(() => true), { what: 'a new connection' })
})

it.each(['postgres', 'redis'])('abandons a lazy connection to %s on close', async (engine) => {
  const relay = await behindRelay(
    (engine === 'redis' ? await startRedis() : postgres).url,
    NEVER_MS,
  )
  const holdfast = createHoldfast({
    url: relay.url,
    connectTimeoutMs: NEVER_MS,
    closeTimeoutMs: 50,
  })
  const call = work(holdfast).catch((error: unknown) => error)
  await until(() => relay.open > 0, { what: 'an attempt' })
  await holdfast.close()
  expect(await call).toMatchObject({ code: 'HOLDFAST_CLOSED' })
  await until(() => relay.open === 0, { what: 'the socket to close' })
})

it('connects lazily once the server is up', async () => {
  const server = await startRedis()
  await server.kill()
  await using holdfast = createHoldfast({ url: server.url, requestTimeoutMs: 100 })
  await expect(work(holdfast)).rejects.toThrow('ECONNREFUSED')
  expect(holdfast.location).toEqual({ engine: 'redis', address: server.url, prefix: 'holdfast:' })
  await server.start()
  await until(() => work(holdfast), { what: 'a lock' })
})

it('connects to a quorum with slow logins and one node that never responds', async () => {
  const urls = await Promise.all(
    [4000, 4000, NEVER_MS].map(async (ms) => (await behindRelay((await startRedis()).url, ms)).url),
  )
  const timeouts = { nodeTimeoutMs: 3000, commandTimeoutMs: 3000, connectTimeoutMs: NEVER_MS }
  await using holdfast = await connect(`quorum:${urls.join(', ')}`, timeouts)
  expect(await work(holdfast)).toBe('done')
})

it.each([1, 2, 3])('stays within connection_limit=%i', async (limit) => {
  const relay = await behindRelay(postgres.url)
  await using holdfast = await connect(
    `${relay.url}?connection_limit=${limit}&commandTimeoutMs=20000`,
  )
  await Promise.all(Array.from({ length: 12 }, () => work(holdfast)))
  await holdfast.diagnose()
  expect(relay.connections).toBe(limit)
})

it('explains unusable certificate files, unless they are not needed', async () => {
  const port = await freePort()
  await startRedis(certificates.serverArgs(port, 'server-only'))
  const redis = `rediss://127.0.0.1:${port}`
  const pem = readFileSync(certificates.ca, 'utf8')
  const file = `${certificates.ca}.variant`
  const urls = [`${redis}?ca=${file}`, `${postgres.url}?sslrootcert=${file}`] as const
  const variants = {
    empty: '',
    DER: new X509Certificate(pem).raw,
    'UTF-16': Buffer.from(pem, 'utf16le'),
    'line breaks': pem.replaceAll('\n', '\\n'),
  }
  for (const [cause, contents] of Object.entries(variants)) {
    writeFileSync(file, contents)
    for (const url of urls) await expect(connect(url)).rejects.toThrow(cause)
  }
  await (await connect(`${urls[0]}&rejectUnauthorized=false`)).close()
  await (await connect(`${urls[1]}&sslmode=disable`)).close()
  await expect(connect(redis, { tls: { ca: certificates.ca } })).rejects.toThrow('file path')
  await expect(connect(redis, { tls: { key: '' } })).rejects.toThrow('tls.key is empty')
  writeFileSync(file, `\uFEFF${pem.replaceAll('\n', '\r\n')}`)
  for (const url of urls) await (await connect(url)).close()
})

it('points out a newline in a rejected password', async () => {
  const server = await startRedis()
  await server.call('config', 'set', 'requirepass', 's3cret')
  await expect(connect(server.url, { password: 's3cret\n' })).rejects.toThrow('newline')
})
