// @module-tag posix
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { createEngineForUrl as mongodb } from '../engines/mongodb/create.ts'
import { mysql } from '../engines/mysql/index.ts'
import type { Address } from '../engines/redis/index.ts'
import { openRedis } from '../engines/redis/index.ts'
import { type ConnectOptions, connect } from '../index.ts'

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

it('warns once about each option that PostgreSQL does not support', async () => {
  const options = { ...FOR_REDIS, fenceTtlMs: 5, nodeTimeoutMs: 5 }
  for (const _ of [1, 2]) {
    await expect(connect(postgresUrl(), options)).rejects.toThrow('failed on postgres')
  }
  // All but connectTimeoutMs.
  expect(warned).toHaveLength(Object.keys(options).length - 1)
  expect(warned[0]).toBe(
    'PostgreSQL does not support the option "prefix". It has no effect: applications with different prefixes ' +
      'will share locks. To separate locks, set namespace in every process, as an option ' +
      'or as ?namespace=staging.',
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

it('warns about a misspelled namespace in a PostgreSQL URL', async () => {
  await expect(connect(postgresUrl('&namspace=a&application_name=b'))).rejects.toThrow()
  expect(warned).toEqual([expect.stringMatching(/"namspace".*Did you mean "namespace"/)])
})

it.each([
  ['a', () => connect('memory:?a=secret&namespace=n')],
  ['cache', () => connect(`sqlite:${folder}/locks.db?cache=secret&fenceTtlMs=5000`)],
  ['lazyConnect', () => openRedis(`unix://${folder}/none?lazyConnect=secret&db=1&prefix=a`)],
  ['sentinelPassword', () => openRedis(`unix://${folder}/none?sentinelPassword=secret`)],
  ['ttlMs', () => mysql(`mysql:///a?socket=${folder}/none&ttlMs=secret&connection_limit=1`)],
  ['prefix', () => mysql(`mysql:///a?socket=${folder}/none&prefix=secret&fenceTtlMs=5000`)],
  ['w', () => mongodb(`mongodb://${encodeURIComponent(folder)}%2Fa.sock/a?w=secret&appName=a`, {})],
])('names only the ignored URL parameter %s, without its value', async (name, open) => {
  await (await open()).close()
  expect(warned).toEqual([expect.stringContaining(`ignores the URL parameter "${name}"`)])
  expect(warned.join()).not.toContain('secret')
})

it('does not suggest prefix for keyPrefix, which would select other locks', async () => {
  await (await connect('memory:', { keyPrefix: 'app:' } as ConnectOptions)).close()
  expect(warned).toEqual([expect.stringContaining('?keyPrefix=')])
})
