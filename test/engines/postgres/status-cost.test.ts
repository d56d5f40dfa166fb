// @module-tag postgresql
import { connect, type Engine, type Holdfast } from 'holdfast'
import { describe, expect, it, onTestFinished } from 'vitest'
import type { QueueEntry } from '../../../src/core/contract/engine.ts'
import { traffic } from '../../../src/engines/postgres/executor.ts'
import { queueEntry, SEMAPHORE_3 } from '../../../src/testing/contract/steps.ts'
import { databases, openClient } from './databases.ts'
import { interceptedPool } from './intercepted-pool.ts'
import { storeJob } from './job-records.ts'
import { HOUR_MS, sql, untilTrue } from './recovery/helpers.ts'

const cluster = databases()
const OPTIONS = { commandTimeoutMs: 60_000, requestTimeoutMs: 60_000, direct: false } as const
const LONG = { ttlMs: HOUR_MS, waitTtlMs: HOUR_MS }
const namesOf = (prefix: string, count: number) =>
  Array.from({ length: count }, (_, index) => `${prefix}:${index}`)

async function open(url: string, options?: { readOnly: boolean }): Promise<Holdfast> {
  const holdfast = await connect(url, { ...OPTIONS, ...options })
  onTestFinished(() => holdfast.close())
  return holdfast
}

async function enter(engine: Engine, names: string[], fields?: Partial<QueueEntry>) {
  const entries = names.map((name) => queueEntry(name, { ...LONG, ...fields }))
  await Promise.all(entries.map((entry) => engine.acquire({ ...entry, wait: true })))
  return entries
}

/** A pool whose replies wait for those of all other statements in flight, which is one round trip. */
function countingPool(url: string) {
  const counter = { trips: 0, onTrip: (_replyBytes: readonly number[]): void => {} }
  const sizes: number[] = []
  let [inFlight, trip] = [0, Promise.withResolvers<void>()]
  const pool = interceptedPool(url, async (_, send) => {
    const { promise, resolve } = trip
    inFlight += 1
    const reply = send()
    const result = (await reply.catch(() => [])) as { rows?: unknown } | { rows?: unknown }[]
    sizes.push(Buffer.byteLength(JSON.stringify([result].flat().map(({ rows }) => rows))))
    if (--inFlight === 0) {
      counter.onTrip(sizes.splice(0))
      counter.trips += 1
      trip = Promise.withResolvers()
      resolve()
    }
    await promise
    return await reply
  })
  return { pool, counter }
}

describe('status() of 1,000 locks and 1,000 running jobs', () => {
  async function populate(): Promise<string> {
    const url = (await cluster.database('cost'))()
    await using holdfast = await connect(url, OPTIONS)
    const { engine } = holdfast
    const names = namesOf('job', 1000)
    const holders = await enter(engine, names)
    await enter(engine, names.slice(0, 500))
    const run = { tick: 0, attempt: 1, startedAt: Date.now(), host: 'a', pid: 1, fence: 1 }
    const history = { revision: 1, cursor: 0, nextTick: null, schedule: { everyMs: 60_000 } }
    await Promise.all(
      holders.map(async (entry) => {
        const runs = [{ ...run, outcome: 'running', identity: entry.identity }]
        const value = JSON.stringify({ ...history, runs, skipped: [] })
        await engine.records?.write(entry, { kind: 'job', value, keepMs: HOUR_MS, sequence: 1 })
      }),
    )
    return url
  }

  let populated: Promise<string> | undefined

  it.each([
    ['an application', false, 65],
    ['a read-only monitor', true, 80],
  ])('takes %s fewer than 50 round trips', async (_, readOnly, statements) => {
    const url = await (populated ??= populate())
    const { pool, counter } = countingPool(url)
    await using holdfast = await connect(pool, { ...OPTIONS, readOnly })
    // This opens the connections.
    await holdfast.status()
    // Renewals leave this hint behind, although no entry has expired.
    await sql(url, "UPDATE holdfast.lock SET quiet_us = 0 WHERE waiting > 0 AND name ~ '[05]$'")
    const [trips, sent] = [counter.trips, traffic.commands]
    const { locks, jobs } = await holdfast.status()
    expect([locks.length, jobs.length]).toEqual([1000, 1000])
    expect(jobs.filter(({ runs }) => runs[0]?.outcome !== 'running')).toEqual([])
    expect(traffic.commands - sent).toBeLessThanOrEqual(statements)
    expect(counter.trips - trips).toBeLessThan(50)
  })
})

describe('what a report has in flight', () => {
  /** Holds back each reply until all other statements have theirs, as a slow link does. */
  async function measure(url: string, readOnly: boolean) {
    const most = { bytes: 0, largeReplies: 0 }
    const { pool, counter } = countingPool(url)
    await using holdfast = await connect(pool, { ...OPTIONS, readOnly })
    // This opens the connections.
    await holdfast.status()
    counter.onTrip = (sizes) => {
      const bytes = sizes.reduce((sum, size) => sum + size, 0)
      most.bytes = Math.max(most.bytes, bytes)
      most.largeReplies = Math.max(most.largeReplies, sizes.filter((size) => size > 30_000).length)
    }
    const report = await holdfast.status()
    expect(most.largeReplies).toBeLessThanOrEqual(2)
    // The replies are measured with their escapes.
    expect(most.bytes).toBeLessThan(160_000)
    return report
  }

  /** The holders are gone, so each history is read a second time. */
  async function storeInterrupted(count: number, bytes: number): Promise<string> {
    const url = (await cluster.database('histories'))()
    await using holdfast = await connect(url, OPTIONS)
    const run = { tick: 0, attempt: 1, startedAt: Date.now(), pid: 1, fence: 1, identity: 'gone' }
    const runs = [{ ...run, outcome: 'running', host: 'x'.repeat(bytes) }]
    const history = { revision: 1, cursor: 0, nextTick: null, schedule: { everyMs: 60_000 } }
    const value = JSON.stringify({ ...history, runs, skipped: [] })
    await Promise.all(namesOf('job', count).map((name) => storeJob(holdfast.engine, name, value)))
    return url
  }

  it.each([
    ['full', false, 100, 4500],
    ['full', true, 100, 4500],
    ['very large', false, 40, 20_000],
    ['very large', true, 40, 20_000],
  ])('is bounded for %s histories (readOnly: %s)', async (_, readOnly, count, bytes) => {
    const { jobs } = await measure(await storeInterrupted(count, bytes), readOnly)
    expect(jobs.map(({ runs }) => runs[0]?.outcome)).toEqual(Array(count).fill('interrupted'))
  })

  it.each([false, true])('is bounded for large locks (readOnly: %s)', async (readOnly) => {
    const url = (await cluster.database('locks'))()
    await enter((await open(url)).engine, namesOf('lock', 520), { about: 'é'.repeat(200) })
    // A read-only listing then has to inspect each lock.
    await sql(url, 'UPDATE holdfast.lock SET quiet_us = 0')
    await enter((await open(url)).engine, namesOf('large', 200), { about: 'é'.repeat(500) })
    expect((await measure(url, readOnly)).locks).toHaveLength(720)
  })
})

describe('a row that another transaction has locked', () => {
  async function blockOne() {
    const url = (await cluster.database('blocked'))()
    const [app, monitor] = [await open(url), await open(url)]
    const [a] = await enter(app.engine, ['a', 'b', 'z'])
    const slow = await openClient(url)
    const block = () => slow.query("BEGIN; SELECT FROM holdfast.lock WHERE name = 'z' FOR UPDATE")
    return { url, app, monitor, a: a as QueueEntry, slow, block }
  }

  it('does not delay a status', async () => {
    const { monitor, block } = await blockOne()
    await block()
    expect((await monitor.status()).locks.map(({ name }) => name)).toEqual(['a', 'b', 'z'])
  })

  it('blocks nothing else if its expired waiter has to be removed', async () => {
    const { url, app, monitor, a, slow, block } = await blockOne()
    await enter(app.engine, ['a', 'z'])
    await sql(url, 'UPDATE holdfast.waiter SET ends_us = 1; UPDATE holdfast.lock SET quiet_us = 1')
    await block()
    const inspect = (name: string) => monitor.inspect(name)
    const [first, second, blocked] = [inspect('a'), inspect('b'), inspect('z')]
    expect(await Promise.all([first, second])).toMatchObject([{ waiting: 0 }, { waiting: 0 }])
    await untilTrue(url, 'EXISTS (SELECT FROM pg_locks WHERE NOT granted)')
    await sql(url, "SELECT FROM holdfast.lock WHERE name IN ('a', 'b') FOR UPDATE NOWAIT")
    expect(await app.engine.renew([a])).toMatchObject([{ state: 'held' }])
    await slow.query('ROLLBACK')
    expect(await blocked).toMatchObject({ name: 'z', waiting: 0 })
  })
})

it('reads long queues and large entries alone, and completely', async () => {
  const url = (await cluster.database('large'))()
  const [app, { engine }] = [await open(url), await open(url)]
  await enter(app.engine, Array(150).fill('queue'))
  await enter(app.engine, Array(150).fill('crowd'), { shape: { ...SEMAPHORE_3, capacity: 200 } })
  await enter(app.engine, ['large', 'larger'], { about: 'x'.repeat(30_000) })
  await enter(app.engine, ['small'])
  // Its waiters would poll.
  await app.close()
  const names = ['queue', 'crowd', 'large', 'larger', 'small']
  const inspectAll = () => Promise.all(names.map((n) => engine.inspect(n, { maxWaiters: 1000 })))
  await inspectAll()
  const before = traffic.commands
  const locks = await inspectAll()
  const sizes = locks.map((lock) => lock && lock.holders.length + lock.waiters.length)
  expect(sizes).toEqual([150, 150, 1, 1, 1])
  // One is shared, and the queue, the crowd and one of the large locks take one each.
  expect(traffic.commands - before).toBe(4)
})

it.each([false, true])(
  'finds nothing after the schema is dropped (readOnly: %s)',
  async (readOnly) => {
    const url = (await cluster.database('dropped'))()
    const { engine } = await open(url)
    await storeJob(engine, 'a', '1')
    await enter(engine, ['a', 'b'])
    const monitor = await open(url, { readOnly })
    const inspectBoth = () => Promise.all([monitor.inspect('a'), monitor.inspect('b')])
    expect(await inspectBoth()).toMatchObject([{ name: 'a' }, { name: 'b' }])
    const readRecord = async () => await monitor.engine.records?.read('job', 'a')
    expect(await readRecord()).toMatchObject({ value: '1' })
    await sql(url, 'DROP SCHEMA holdfast CASCADE')
    expect(await Promise.all([inspectBoth(), readRecord()])).toMatchObject([
      [null, null],
      { value: null },
    ])
  },
)
