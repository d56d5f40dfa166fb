import { MongoClient } from 'mongodb'
import { createPool } from 'mysql2'
import { beforeEach, describe, expect, it } from 'vitest'
import type { Holdfast } from '../core/holdfast.ts'
import { memory } from '../engines/memory/index.ts'
import { faultyEngine, SimulatedClock, seededRandom } from '../testing/index.ts'
import { SERVER } from './capabilities.ts'
import { connect, createHoldfast } from './connect.ts'
import { ENGINES, type EngineEntry } from './engines.ts'
import type { ConnectOptions } from './options.ts'
import { engineForUrl } from './scheme.ts'
import { engineForClient } from './target.ts'

it.each(ENGINES)('selects $name for each scheme that it shows', (entry) => {
  for (const scheme of entry.schemes) expect(engineForUrl(`${scheme}a`)).toBe(entry)
})

it.each(['withSession', 'dropCollection', 'modelNames', 'escapeId'])(
  'selects postgres for an adapter that also has %s',
  (method) => {
    expect(engineForClient({ query() {}, [method]() {} })?.name).toBe('postgres')
  },
)

it('selects the engines of MySQL and MongoDB clients', () => {
  const pool = createPool({})
  const client = new MongoClient('mongodb://localhost/a')
  const names = [pool, pool.promise(), client, client.db()].map((one) => engineForClient(one)?.name)
  pool.end()
  expect(names).toEqual(['mysql', 'mysql', 'mongodb', 'mongodb'])
})

describe('one entry in the table', () => {
  const client = { slowQuery() {} }
  const entry: EngineEntry = {
    name: 'slow',
    title: 'Slow',
    url: /^slow:/,
    schemes: ['slow://'],
    capabilities: { ...SERVER, defaultTtlMs: 30_000 },
    options: [],
    open: async () => memory(),
    client: { matches: (given) => given === client, connect: async () => memory() },
  }

  beforeEach(() => {
    ;(ENGINES as EngineEntry[]).unshift(entry)
    return () => void (ENGINES as EngineEntry[]).shift()
  })

  const ways: Record<string, (options: ConnectOptions) => Holdfast | Promise<Holdfast>> = {
    URL: (options) => connect('slow://a', options),
    client: (options) => connect(client as never, options),
    'lazy URL': (options) => createHoldfast({ ...options, url: 'slow://a' }),
  }

  describe.each(Object.entries(ways))('with a %s', (_, open) => {
    it.each([
      [undefined, 30_000],
      [10_000, 10_000],
    ])('turns ttlMs %s into %s', async (ttlMs, expected) => {
      await using holdfast = await open({ ttlMs })
      expect(holdfast.runtime.defaults.ttlMs).toBe(expected)
    })

    it('blocks writes with readOnly', async () => {
      await using holdfast = await open({ readOnly: true })
      await expect(holdfast.mutex('a').acquire()).rejects.toThrow('read-only')
    })
  })

  it('is listed in the error about an unsupported URL', () => {
    expect(() => engineForUrl('ftp://a')).toThrow('a slow://, redis://')
  })
})

describe('Engine.defaultTtlMs', () => {
  const declaring = (defaultTtlMs: unknown) => Object.assign(memory(), { defaultTtlMs } as object)

  it.each([
    [30_000, undefined, 30_000],
    [30_000, 500, 500],
    ['5m', undefined, 10_000],
    [0, undefined, 10_000],
  ])('of %j with ttlMs %s gives %s', async (declared, ttlMs, expected) => {
    await using holdfast = createHoldfast({ engine: declaring(declared), ttlMs })
    expect(holdfast.runtime.defaults.ttlMs).toBe(expected)
  })

  it('is forwarded by wrappers', async () => {
    const faults = { clock: new SimulatedClock(), random: seededRandom(1), plan: [] }
    const engine = faultyEngine(declaring(30_000), faults)
    await using holdfast = createHoldfast({ engine, namespace: 'a' })
    expect(holdfast.engine.defaultTtlMs).toBe(30_000)
  })
})

describe('Engine.defaultRequestTimeoutMs', () => {
  it.each([
    [30_000, undefined, 30_000],
    [30_000, 3000, 3000],
    ['5m', undefined, 5000],
  ])('of %j with requestTimeoutMs %s gives %s', async (declared, requestTimeoutMs, expected) => {
    const engine = Object.assign(memory(), { defaultRequestTimeoutMs: declared } as object)
    await using holdfast = createHoldfast({ engine, requestTimeoutMs, namespace: 'a' })
    expect(holdfast.runtime.requestTimeoutMs).toBe(expected)
    expect(holdfast.runtime.closeTimeoutMs).toBe(2000)
    expect(holdfast.engine.defaultRequestTimeoutMs).toBe(declared)
  })
})
