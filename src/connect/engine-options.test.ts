// @module-tag posix
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import pg from 'pg'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { createEngineForUrl as mongodb } from '../engines/mongodb/create.ts'
import { connectMongodb } from '../engines/mongodb/index.ts'
import { connectMysql, mysql } from '../engines/mysql/index.ts'
import { connectPostgres, postgres } from '../engines/postgres/index.ts'
import type { Address } from '../engines/redis/index.ts'
import { openRedis } from '../engines/redis/index.ts'
import { sqlite } from '../engines/sqlite/index.ts'
import { type ConnectOptions, connect, createHoldfast } from '../index.ts'

let folder: string
let warned: string[]

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'holdfast-options-'))
  warned = []
  vi.spyOn(process, 'emitWarning').mockImplementation((text, details) => {
    expect(details).toEqual({ type: 'HoldfastWarning', code: 'unknown-option' })
    warned.push(String(text))
  })
  return () => rmSync(folder, { recursive: true, force: true })
})
afterEach(() => vi.restoreAllMocks())

/** A Unix socket without a server, so connecting fails without using the network. */
const postgresUrl = (more = ''): string => `postgres://app@/shop?host=${folder}${more}`

const FOR_REDIS = {
  prefix: 'shop:',
  connectTimeoutMs: 1000,
  replicas: { min: 1 },
  afterFailover: 'wait',
  username: 'app',
  password: 'secret',
  database: 1,
  address: (announced: Address) => announced,
  tls: {},
} as const satisfies ConnectOptions

it('warns once about each harmless option that PostgreSQL does not support', async () => {
  const { prefix: _prefix, database: _database, tls: _tls, ...harmless } = FOR_REDIS
  const options = { ...harmless, fenceTtlMs: 5, nodeTimeoutMs: 5 }
  for (const _ of [1, 2]) {
    await expect(connect(postgresUrl(), options)).rejects.toThrow('failed on postgres')
  }
  // All but connectTimeoutMs.
  expect(warned).toHaveLength(Object.keys(options).length - 1)
  expect(warned[0]).toBe(
    'PostgreSQL does not support the option "fenceTtlMs". It has no effect. Remove it: this ' +
      'engine keeps fencing tokens increasing without it.',
  )
  expect(warned.join()).not.toContain('secret')
})

it('warns about unsupported parameters in a PostgreSQL URL', async () => {
  const unsupported = '&replicas=1&afterFailover=wait&ca=ca.pem&ttlMs=5000&direct=x'
  await expect(connect(postgresUrl(unsupported))).rejects.toThrow('failed on postgres')
  expect(warned.map((text) => /^\w+ ignores the URL parameter "(\w+)"/.exec(text)?.[1])).toEqual([
    'replicas',
    'afterFailover',
    'ca',
    'ttlMs',
    'direct',
  ])
})

it('warns about each option that SQLite does not support, and connects', async () => {
  await using holdfast = await connect(`sqlite:${folder}/locks.db`, { ...FOR_REDIS, direct: 'x' })
  expect(holdfast.engine.name).toBe('sqlite')
  expect(warned).toHaveLength(Object.keys(FOR_REDIS).length + 1)
  expect(warned[0]).toMatch(/^SQLite does not support the option "prefix"\. .* namespace /)
})

it('does not warn for memory:, which replaces a server in tests', async () => {
  await using holdfast = await connect('memory:', FOR_REDIS)
  expect(holdfast.engine.name).toBe('memory')
  expect(warned).toEqual([])
})

it('warns about each option that Redis does not support', async () => {
  const url = `unix://${folder}/none.sock`
  const options = { direct: false, nodeTimeoutMs: 5, connectTimeoutMs: 50 } as const
  await expect(connect(url, options)).rejects.toThrow('failed on redis')
  expect(warned).toEqual([
    expect.stringContaining('Redis does not support the option "direct"'),
    expect.stringContaining('Redis does not support the option "nodeTimeoutMs"'),
  ])
})

it('does not warn if the engine supports every option', async () => {
  const forRedis = { ...FOR_REDIS, tls: undefined, fenceTtlMs: 5000, connectTimeoutMs: 50 }
  const forPostgres = { direct: false, commandTimeoutMs: 100, prefix: undefined } as const
  const given = '&application_name=shop&password=x&sslmode=disable&connect_timeout=1'
  await expect(connect(`unix://${folder}/none.sock`, forRedis)).rejects.toThrow('failed on redis')
  await expect(connect(postgresUrl(given), forPostgres)).rejects.toThrow('failed on postgres')
  const forFile = { commandTimeoutMs: 500, fenceTtlMs: 5000, ttlMs: 500, label: 'x' }
  await using holdfast = await connect(`sqlite:${folder}/locks.db`, forFile)
  expect(holdfast.engine.name).toBe('sqlite')
  expect(warned).toEqual([])
})

describe.each([
  ['PostgreSQL', () => postgresUrl(), connectPostgres],
  ['MySQL', () => `mysql:///shop?socket=${folder}/.s.PGSQL.5432`, connectMysql],
  [
    'MongoDB',
    () => `mongodb://${encodeURIComponent(`${folder}/db.sock`)}/shop?appName=a`,
    connectMongodb,
  ],
])('on %s', (title, url, connectEngine) => {
  // Nothing can be locked or stored without a connection.
  beforeEach(async () => {
    let connections = 0
    const server = createServer((socket) => {
      connections++
      socket.destroy()
    })
    await once(
      server.listen(join(folder, title === 'MongoDB' ? 'db.sock' : '.s.PGSQL.5432')),
      'listening',
    )
    return async () => {
      await once(server.close(), 'close')
      expect(connections).toBe(0)
    }
  })

  async function expectRefusal(to: string, options: ConnectOptions, text: string): Promise<void> {
    const attempt = connect(to, options)
    await expect(attempt).rejects.toThrow(TypeError)
    await expect(attempt).rejects.toThrow(text)
    await expect(attempt).rejects.not.toThrow('secret')
    expect(() => createHoldfast({ url: to, ...options })).toThrow(text)
    expect(warned).toEqual([])
  }

  it.each([
    ['prefix', 'secret:'],
    ['database', 1],
    ['tls', { key: 'secret' }],
  ])('refuses the option %s at creation', async (name, value) => {
    await expectRefusal(url(), { [name]: value }, `${title} does not support the option "${name}"`)
  })

  it.each([
    ['prefix', 'To separate locks, set namespace'],
    ['namspace', 'misspelled "namespace"'],
  ])('refuses ?%s= at creation', async (name, text) => {
    await expectRefusal(`${url()}&${name}=secret`, {}, text)
    await expect(connectEngine(`${url()}&${name}=secret`)).rejects.toThrow(text)
  })

  it('only warns if those options ask for nothing', async () => {
    await createHoldfast({ url: url(), prefix: '', database: 0, tls: false as never }).close()
    expect(warned.map((text) => /"(\w+)"/.exec(text)?.[1])).toEqual(['prefix', 'database', 'tls'])
  })
})

it('refuses a prefix with a client, without using the client', async () => {
  const stream = vi.fn()
  const connecting = connect(new pg.Pool({ stream }), { prefix: 'shop:' })
  await expect(connecting).rejects.toThrow('the option "prefix"')
  expect(stream).not.toHaveBeenCalled()
})

it.each(['prefix', 'keyPrefix', 'namespace'])(
  'refuses %s where an engine would ignore it',
  async (name) => {
    const stream = vi.fn()
    const options = { [name]: 'staging' }
    const text = `cannot apply the option "${name}"`
    expect(() => postgres(new pg.Pool({ stream }), options)).toThrow(`postgres ${text}`)
    expect(() => mysql(`mysql:///a?socket=${folder}/none`, options)).toThrow(`mysql ${text}`)
    await expect(connectPostgres(postgresUrl(), options)).rejects.toThrow(text)
    expect([stream.mock.calls, warned]).toEqual([[], []])
  },
)

it('refuses a namespace for a Redis engine, and a prefix beside an engine', async () => {
  const namespace: object = { namespace: 'staging' }
  await expect(openRedis(`unix://${folder}/none`, namespace)).rejects.toThrow(
    'the option "namespace"',
  )
  const options = { engine: postgres(new pg.Pool()), prefix: 'staging' }
  expect(() => createHoldfast(options)).toThrow('createHoldfast cannot apply the option "prefix"')
  // Removing it from an object that is shared with redis() would select other locks.
  expect(() => createHoldfast(options)).toThrow('remove it from this call only')
})

it.each(['postgres:///a?host=', 'mysql:///a?socket='])('refuses ?keyPrefix= in %s', (start) => {
  expect(() => createHoldfast(`${start}${folder}&keyPrefix=a`)).toThrow('has a prefix')
})

it.each([
  ['a', () => connect('memory:?a=secret&namespace=n')],
  ['cache', () => connect(`sqlite:${folder}/locks.db?cache=secret&fenceTtlMs=5000`)],
  ['lazyConnect', () => openRedis(`unix://${folder}/none?lazyConnect=secret&db=1&prefix=a`)],
  ['sentinelPassword', () => openRedis(`unix://${folder}/none?sentinelPassword=secret`)],
  ['ttlMs', () => mysql(`mysql:///a?socket=${folder}/none&ttlMs=secret&connection_limit=1`)],
  [
    'nodeTimeoutMs',
    () => mysql(`mysql:///a?socket=${folder}/none&nodeTimeoutMs=5&fenceTtlMs=5000`),
  ],
  ['prefix', () => sqlite({ path: `sqlite:${folder}/locks.db?prefix=secret` })],
  ['w', () => mongodb(`mongodb://${encodeURIComponent(folder)}%2Fa.sock/a?w=secret&appName=a`, {})],
])('names only the ignored URL parameter %s, without its value', async (name, open) => {
  await (await open()).close()
  expect(warned).toEqual([expect.stringContaining(`ignores the URL parameter "${name}"`)])
  expect(warned.join()).not.toContain('secret')
})

it('does not suggest prefix for keyPrefix, which would select other locks', async () => {
  const attempt = connect('memory:', { keyPrefix: 'app:' } as ConnectOptions)
  await expect(attempt).rejects.toThrow('Set it on the Redis client, or in the URL as ?keyPrefix=')
})
