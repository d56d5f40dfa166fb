import { randomUUID } from 'node:crypto'
import type { AcquireOptions, AllLease, Holdfast, Lease } from 'holdfast'
import { expect, vi } from 'vitest'
import { until } from '../until.ts'

/** One way in which Holdfast can be used. */
export interface Combination {
  readonly primitive: string
  readonly engine: string
  /** The server topology; `none` for an engine without servers. */
  readonly topology: string
  /** The library; `a URL` for the one that comes with the package, `none` without servers. */
  readonly client: string
}

/** The combinations that one test file covers: the cross product of these fields. */
interface Row {
  readonly engine: string
  readonly primitives: readonly string[]
  readonly topology: string
  readonly clients: readonly string[]
}

const PRIMITIVES = ['mutex', 'semaphore', 'read-write', 'election', 'all', 'once'] as const
const LIBRARIES = ['a URL', 'ioredis 6', 'ioredis 5', 'node-redis 6', 'node-redis 5'] as const
const GLIDE = 'valkey-glide 2'

/** The test matrix. The suites generate their tests from it, so a removed row is not run. */
export const rows: readonly Row[] = [
  {
    engine: 'memory',
    primitives: PRIMITIVES,
    topology: 'none',
    clients: ['none'],
  },
  {
    engine: 'sqlite',
    primitives: PRIMITIVES,
    topology: 'none',
    clients: ['none'],
  },
  {
    engine: 'postgres',
    primitives: PRIMITIVES,
    topology: 'none',
    clients: ['none'],
  },
  {
    engine: 'mongodb',
    primitives: PRIMITIVES,
    topology: 'none',
    clients: ['none'],
  },
  {
    engine: 'mysql',
    primitives: PRIMITIVES,
    topology: 'none',
    clients: ['none'],
  },
  {
    engine: 'redis',
    primitives: PRIMITIVES,
    topology: 'single',
    clients: [...LIBRARIES, GLIDE],
  },
  {
    engine: 'redis',
    primitives: PRIMITIVES,
    topology: 'cluster',
    clients: [...LIBRARIES, GLIDE],
  },
  {
    engine: 'redis',
    primitives: PRIMITIVES,
    topology: 'sentinel',
    clients: LIBRARIES.filter((library) => library !== 'node-redis 5'),
  },
  {
    engine: 'quorum',
    primitives: ['mutex', 'election', 'all'],
    topology: 'none',
    clients: ['none'],
  },
]

/** Unsupported combinations, with reasons. An omitted property matches every value. */
export const impossible: readonly (Partial<Combination> & { readonly why: string })[] = [
  { topology: 'sentinel', client: GLIDE, why: 'GLIDE speaks no Sentinel' },
  { topology: 'sentinel', client: 'node-redis 5', why: 'it hides its Sentinels, and is refused' },
  { primitive: 'once', engine: 'quorum', why: 'it stores no records' },
  { primitive: 'semaphore', engine: 'quorum', why: 'nodes that disagree would grant too many' },
  { primitive: 'read-write', engine: 'quorum', why: 'nodes that disagree would grant too many' },
]

export function combinationsOf({ primitives, engine, topology, clients }: Row): Combination[] {
  return primitives.flatMap((primitive) =>
    clients.map((client) => ({ primitive, engine, topology, client })),
  )
}

/** Acquires a lock, hands it off between two processes, and checks that nothing is left of it. */
export const exercises: ReadonlyMap<
  string,
  (a: Holdfast, b: Holdfast, name: string) => Promise<void>
> = new Map([
  [
    'mutex',
    (a, b, name) => handOver(a, b, name, (one, options) => one.mutex(name).acquire(options)),
  ],
  [
    'semaphore',
    (a, b, name) =>
      handOver(a, b, name, (one, options) =>
        one.semaphore(name, { capacity: 3 }).acquire({ permits: 2, ...options }),
      ),
  ],
  [
    'read-write',
    (a, b, name) =>
      handOver(a, b, name, (one, options) => {
        const { read, write } = one.readWriteLock(name)
        return (one === a ? write : read).acquire(options)
      }),
  ],
  [
    'election',
    async (a, b, name) => {
      await handOver(a, b, name, async (one, options) => {
        const note = one === a ? 'first' : 'second'
        const leadership = await one.election(name).campaign({ note, ...options })
        expect((await a.election(name).leader())?.note).toBe(note)
        return leadership
      })
      expect(await a.election(name).leader()).toBeNull()
    },
  ],
  [
    'all',
    async (a, b, name) => {
      const both = (one: Holdfast) => {
        const other = `${name} too`
        const mixed = one.engine.guarantees.kinds.includes('semaphore')
        const second = mixed ? one.semaphore(other, { capacity: 2 }) : one.mutex(other)
        return one.all([one.mutex(name), second])
      }
      await handOver(a, b, name, (one, options) => both(one).acquire(options))
      expect(await b.inspect(`${name} too`)).toBeNull()
    },
  ],
  [
    'once',
    async (a, b, name) => {
      const value = { text: `\0 \u0001; ' " \\ $1 ? :name é🔒` }
      const work = vi.fn(() => value)
      // A result outlives the test, and some suites repeat a name.
      const key = `${name} ${randomUUID()}`
      expect(await Promise.all([a.once(key, work), b.once(key, work)])).toEqual([value, value])
      expect(await b.once(key, work)).toEqual(value)
      expect(work).toHaveBeenCalledOnce()
      await until(async () => (await a.inspect(key)) === null, { what: 'the release' })
    },
  ],
])

type Take = (one: Holdfast, options?: AcquireOptions) => Promise<Lease | AllLease>

async function handOver(a: Holdfast, b: Holdfast, name: string, take: Take): Promise<void> {
  const onWaiter = a.engine.guarantees.fifo ? vi.fn() : undefined
  const lease = await take(a, { onWaiter })
  await expect(take(b, { timeoutMs: 0 })).rejects.toMatchObject({
    code: 'HOLDFAST_ACQUIRE_TIMEOUT',
  })
  if (onWaiter) expect(onWaiter).not.toHaveBeenCalled()
  let waits = false
  b.on('waiting', () => {
    waits = true
  })
  const next = take(b, { timeoutMs: 20_000 })
  await until(() => waits, { what: 'the other to wait' })
  // Without a shared queue, waiters cannot be inspected.
  if (a.engine.guarantees.fifo) expect(await a.inspect(name)).toMatchObject({ waiting: 1 })
  await lease.renew()
  if (onWaiter) await until(() => onWaiter.mock.calls.length === 1, { what: 'onWaiter' })
  expect(await lease.release()).toBe(true)
  const second = await next
  expect(second.held).toBe(true)
  expect(fenceOf(second, name)).toBeGreaterThan(fenceOf(lease, name))
  expect(await second.release()).toBe(true)
  expect(await a.inspect(name)).toBeNull()
}

function fenceOf(lease: Lease | AllLease, name: string): number {
  return 'fences' in lease ? (lease.fences.get(name) ?? Number.NaN) : lease.fence
}
