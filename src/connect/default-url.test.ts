// @module-tag isolated
import { mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { FactoryProvider } from '@nestjs/common'
import { beforeEach, describe, expect, it, vi } from 'vitest'
import { sharedState } from '../core/util/copies.ts'
import { memory } from '../engines/memory/index.ts'
import { connect, createHoldfast } from '../index.ts'
import { HoldfastModule } from '../nestjs/index.ts'
import { createHoldfast as createSlim } from '../slim/index.ts'

const SECRET_URL = 'redis://app:hunter2@cache.test'
const client = { sendCommand() {}, options: { password: 'hunter2' } }
const pool = { query() {}, options: { password: 'hunter2' } }
/** Like winston's, which can search its logs. */
const logger = { query() {}, info() {} }

let home: string
let warned: string[]

beforeEach(() => {
  home = mkdtempSync(join(tmpdir(), 'holdfast-home-'))
  for (const name of ['HOME', 'LOCALAPPDATA', 'XDG_STATE_HOME']) vi.stubEnv(name, home)
  vi.stubEnv('HOLDFAST_URL', 'sqlite:')
  // A process logs each of these warnings only once.
  sharedState(globalThis, 'warnings', () => new Map()).clear()
  warned = []
  vi.spyOn(process, 'emitWarning').mockImplementation((text, details) => {
    const { code } = details as { code?: string }
    if (code === 'unknown-option') warned.push(String(text))
  })
  return () => {
    vi.restoreAllMocks()
    vi.unstubAllEnvs()
    rmSync(home, { recursive: true, force: true })
  }
})

async function engineOf(options: object): Promise<string> {
  await using holdfast = await connect(options)
  return holdfast.engine.name
}

async function expectRefusal(attempt: Promise<unknown>, ...texts: string[]): Promise<void> {
  await expect(attempt).rejects.toThrow(TypeError)
  for (const text of texts) await expect(attempt).rejects.toThrow(text)
  await expect(attempt).rejects.not.toThrow('hunter2')
  // The file of `sqlite:` would be here.
  expect(readdirSync(home)).toEqual([])
  expect(warned).toEqual([])
}

const WITH_CLIENT = 'connect(client, options)'
const WITH_URL = "connect('redis://localhost:6379', options)"

describe.each([undefined, 'sqlite:'])('if HOLDFAST_URL is %s', (url) => {
  beforeEach(() => void vi.stubEnv('HOLDFAST_URL', url))

  it.each([
    ['client', client, WITH_CLIENT],
    ['pool', pool, WITH_CLIENT],
    ['redis', client, WITH_CLIENT],
    ['redis', SECRET_URL, WITH_URL],
    ['connection', new URL(SECRET_URL), WITH_URL],
    ['connectionString', SECRET_URL, WITH_URL],
    ['uri', SECRET_URL, WITH_URL],
    ['redisUrl', SECRET_URL, WITH_URL],
    ['host', 'cache.test', WITH_URL],
    ['port', 6379, WITH_URL],
    ['engine', memory(), 'createHoldfast({ engine })'],
  ])('refuses a server in the option %s (%#)', async (name, value, advice) => {
    const attempt = connect({ [name]: value, namespace: 'shop' })
    await expectRefusal(attempt, `There is no option ${name}.`, advice)
  })

  it.each([
    ['a client', client],
    ['a URL', SECRET_URL],
    ['more options', { namespace: 'shop' }],
  ])('refuses %s after the options', async (_, second) => {
    await expectRefusal(connect({ ttlMs: 5000 }, second as never), 'must come last', WITH_CLIENT)
  })

  it('refuses a client in the options of createHoldfast', () => {
    for (const create of [createHoldfast, createSlim]) {
      expect(() => create({ client } as never)).toThrow('Create one from a client')
    }
  })

  it('gives advice that applies to the NestJS module', async () => {
    const open = async (options: object): Promise<unknown> => {
      const providers = HoldfastModule.forRoot(options).providers as FactoryProvider[]
      return await providers.find(({ provide }) => /connection/.test(String(provide)))?.useFactory()
    }
    await expectRefusal(open({ client }), 'There is no option client.', 'HoldfastModule')
  })
})

class Config {
  namespace = 'shop'
  port = 3000
  redisUrl = SECRET_URL
}

it('refuses any other options if there is no URL', async () => {
  vi.stubEnv('HOLDFAST_URL', undefined)
  for (const options of [{ store: SECRET_URL }, { client: undefined }, { logger }, new Config()]) {
    await expectRefusal(engineOf(options), 'There is no URL', "use the URL 'sqlite:'")
  }
})

it("accepts a configuration class that names the application's other servers", async () => {
  expect(await engineOf(new Config())).toBe('sqlite')
  expect(warned).toEqual([])
})

it('only warns about an option that is meant for other code', async () => {
  expect(await engineOf({ logger })).toBe('sqlite')
  expect(warned).toEqual([expect.stringMatching(/^Unknown option "logger" for connect/)])
})

it('refuses a mistyped option', async () => {
  await expectRefusal(engineOf({ ttl: 5 }), 'Did you mean ttlMs, in milliseconds?')
})

it('accepts properties that throw', async () => {
  const fail = (): never => {
    throw new Error('no such variable')
  }
  const env = new Proxy({}, { get: fail })
  const config = Object.assign(new Config(), { env })
  Object.defineProperty(config, 'host', { enumerable: true, get: fail })
  vi.stubEnv('HOLDFAST_URL', 'memory:')
  expect(await engineOf(config)).toBe('memory')
  expect(warned).toEqual([])
  expect(await engineOf({ env })).toBe('memory')
  expect(warned).toEqual([expect.stringContaining('"env"')])
})

it('logs nothing for known options', async () => {
  await engineOf({ namespace: 'shop', ttlMs: 5000, commandTimeoutMs: 5000, readOnly: false })
  expect(warned).toEqual([])
})
