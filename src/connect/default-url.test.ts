// @module-tag isolated
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { FactoryProvider } from '@nestjs/common'
import { beforeEach, describe, expect, it, vi } from 'vitest'
import { sharedState } from '../core/util/copies.ts'
import { memory } from '../engines/memory/index.ts'
import { defaultPath } from '../engines/sqlite/paths.ts'
import { connect, createHoldfast, type Holdfast } from '../index.ts'
import { HoldfastModule } from '../nestjs/index.ts'
import { createHoldfast as createSlim } from '../slim/index.ts'

const SECRET_URL = 'redis://app:hunter2@cache.test'
const client = { sendCommand() {}, options: { password: 'hunter2' } }
const pool = { query() {}, options: { password: 'hunter2' } }
/** Like winston's, which can search its logs. */
const logger = { query() {}, info() {} }

let warned: string[]

beforeEach(() => {
  const home = mkdtempSync(join(tmpdir(), 'holdfast-home-'))
  for (const name of ['HOME', 'LOCALAPPDATA', 'XDG_STATE_HOME']) vi.stubEnv(name, home)
  vi.stubEnv('HOLDFAST_URL', undefined)
  // A process logs each of these warnings only once.
  sharedState(globalThis, 'warnings', () => new Map()).clear()
  warned = []
  vi.spyOn(process, 'emitWarning').mockImplementation((text, details) => {
    const { code } = details as { code?: string }
    if (code === 'unset-url' || code === 'unknown-option') warned.push(`${code}: ${String(text)}`)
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

const TARGETS: [name: string, value: unknown, advice: string][] = [
  ['client', client, 'connect(client, options)'],
  ['client', undefined, 'connect(client, options)'],
  ['pool', pool, 'connect(client, options)'],
  ['db', pool, 'connect(client, options)'],
  ['redis', client, 'connect(client, options)'],
  ['redis', SECRET_URL, "connect('redis://localhost:6379', options)"],
  ['connection', new URL(SECRET_URL), "connect('redis://localhost:6379', options)"],
  ['uri', SECRET_URL, "connect('redis://localhost:6379', options)"],
  ['redisUrl', SECRET_URL, "connect('redis://localhost:6379', options)"],
  ['engine', memory(), 'createHoldfast({ engine })'],
]

describe('an unknown option without a URL', () => {
  it.each([
    ...TARGETS,
    ['store', 'hunter2', 'Pass a URL or set HOLDFAST_URL.'],
    ['redisEnabled', false, 'Pass a URL or set HOLDFAST_URL.'],
    ['logger', logger, 'Pass a URL or set HOLDFAST_URL.'],
    ['ttl', 5000, 'Did you mean ttlMs, in milliseconds? Pass a URL'],
  ])('%s (%#) logs one warning with the file and the remedy', async (name, value, advice) => {
    expect(await engineOf({ [name]: value, namespace: 'shop' })).toBe('sqlite')
    expect(warned).toEqual([expect.stringContaining(advice)])
    expect(warned[0]).toContain(
      `unset-url: connect() has no option "${name}" and got no URL, so it uses this user's ` +
        `default SQLite file (${defaultPath()}). Processes on other machines`,
    )
    expect(warned[0]).toMatch(/If one machine is enough, use the URL 'sqlite:'\.$/)
    expect(warned[0]).not.toContain('hunter2')
  })

  it('logs one warning even if there are several reasons', async () => {
    vi.stubEnv('NODE_ENV', 'production')
    await engineOf({ url: undefined, ttl: 5, client })
    expect(warned).toEqual([expect.stringMatching(/"ttl" or "client".*ttlMs.*connect\(client/)])
  })

  it('counts in a configuration class only if it looks like a server', async () => {
    class Config {
      namespace = 'shop'
      region = 'eu'
      apiUrl = 'https://api.test'
      search = { query() {} }
      redisEnabled = false
      connections = 10
    }
    await engineOf(new Config())
    expect(warned).toEqual([])
    await engineOf(Object.assign(new Config(), { client }))
    expect(warned).toEqual([expect.stringContaining('has no option "client" and')])
    await engineOf(Object.assign(new Config(), { locks: SECRET_URL }))
    expect(warned[1]).toContain('has no option "locks" and')
  })

  it('logs that a client after the options is ignored', async () => {
    await using holdfast = await connect({ namespace: 'shop' }, client as never)
    expect(holdfast.engine.name).toBe('sqlite')
    expect(warned).toEqual([
      expect.stringMatching(/^unset-url: .*ignores its second argument.*SQLite.*connect\(client/),
    ])
  })

  it('gives a hint only once', async () => {
    await engineOf({ maxAttempts: 2, backoff: 1 })
    expect(warned[0]?.match(/Did you mean \w+/g)).toEqual(['Did you mean timeoutMs'])
  })

  it('is rejected by createHoldfast, which has no default', () => {
    for (const create of [createHoldfast, createSlim]) {
      expect(() => create({ client } as never)).toThrow('Create one from a client')
    }
  })

  it('gets advice that applies to the NestJS module', async () => {
    const open = async (options: object): Promise<void> => {
      const providers = HoldfastModule.forRoot(options).providers as FactoryProvider[]
      const { useFactory } = providers.find(({ provide }) => /connection/.test(String(provide)))!
      await ((await useFactory()) as { holdfast: Holdfast }).holdfast.close()
    }
    await open({ namespace: 'shop', finishMs: 0, runScheduled: false })
    expect(warned).toEqual([])
    await open({ client })
    expect(warned).toEqual([
      expect.stringMatching(/^unset-url: HoldfastModule has no .*SQLite.*engine: redis\(client\)/),
    ])
    await expect(open({ host: 'cache.test' })).rejects.toThrow("{ url: 'redis://localhost:6379' }")
  })
})

describe('an unknown option with HOLDFAST_URL', () => {
  beforeEach(() => void vi.stubEnv('HOLDFAST_URL', 'memory:'))

  it.each(TARGETS)('%s (%#) says that the variable is used', async (name, value, advice) => {
    expect(await engineOf({ [name]: value })).toBe('memory')
    expect(warned).toEqual([expect.stringMatching(/^unknown-option: .*uses HOLDFAST_URL instead/)])
    expect(warned[0]).toContain(advice)
    expect(warned[0]).not.toContain('hunter2')
  })

  it('is not logged for a configuration class', async () => {
    class Config {
      namespace = 'shop'
      port = 3000
      redisUrl = SECRET_URL
    }
    expect(await engineOf(new Config())).toBe('memory')
    expect(warned).toEqual([])
  })

  it.each([
    ['a client', client],
    ['a URL', SECRET_URL],
    ['more options', { namespace: 'shop' }],
  ])('is logged for %s after the options', async (_, second) => {
    await using holdfast = await connect({ ttlMs: 5000 }, second as never)
    expect(holdfast.engine.name).toBe('memory')
    expect(warned).toEqual([
      expect.stringMatching(
        /^unknown-option: .*ignores its second argument.*HOLDFAST_URL.*one object.*connect\(client/,
      ),
    ])
    expect(warned[0]).not.toContain('hunter2')
  })

  it('gets the usual warning if it is a logger', async () => {
    await engineOf({ logger })
    expect(warned).toEqual([
      expect.stringMatching(
        /^unknown-option: Unknown option "logger" for connect. It has no effect/,
      ),
    ])
  })

  it('gets the usual warning if it is a typo', async () => {
    await engineOf({ ttl: 5 })
    expect(warned).toEqual([
      'unknown-option: Unknown option "ttl" for connect. It has no effect. Did you mean ttlMs, in milliseconds?',
    ])
  })
})

it.each([undefined, 'memory:'])('accepts properties that throw, with the URL %s', async (url) => {
  vi.stubEnv('HOLDFAST_URL', url)
  const fail = (): never => {
    throw new Error('no such variable')
  }
  const env = new Proxy({}, { get: fail })
  class Config {
    namespace = 'shop'
    env = env
  }
  const config = Object.defineProperty(new Config(), 'secret', { enumerable: true, get: fail })
  const engine = url === undefined ? 'sqlite' : 'memory'
  if (url !== undefined) expect(await engineOf(config)).toBe(engine)
  expect(await engineOf(new Config())).toBe(engine)
  expect(warned).toEqual([])
  expect(await engineOf({ env })).toBe(engine)
  expect(warned).toEqual([expect.stringContaining('"env"')])
})

it('logs nothing for known options', async () => {
  await engineOf({ namespace: 'shop', ttlMs: 5000, commandTimeoutMs: 5000, readOnly: false })
  expect(warned).toEqual([])
})
