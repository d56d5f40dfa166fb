import { randomBytes, randomUUID } from 'node:crypto'
import { fileURLToPath } from 'node:url'
import {
  type ConnectOptions,
  connect,
  createHoldfast,
  type Engine,
  type Holdfast,
  type Lease,
} from 'holdfast'
import { expect, it, onTestFinished, vi } from 'vitest'
import { acquire, queueEntry } from '../../../src/testing/contract/steps.ts'
import { warningsOf } from '../../support/jobs/jobs.ts'
import { loadRelease } from '../../support/package/release.ts'
import { NEWEST_RELEASE } from '../../support/package/releases.ts'
import { Program } from '../../support/processes/program.ts'
import { compiledLibrary } from '../../support/processes/workers.ts'
import { until } from '../../support/until.ts'

const TIMEOUTS = { ttlMs: 60_000, commandTimeoutMs: 20_000, requestTimeoutMs: 30_000 }

export const RECORD = { kind: 'result', value: '"secret"', keepMs: 3_600_000, sequence: 1 } as const

export async function open(url: string, options: ConnectOptions = {}): Promise<Holdfast> {
  const holdfast = await connect(url, { ...TIMEOUTS, ...options })
  onTestFinished(() => holdfast.close())
  return holdfast
}

export async function store(engine: Engine, name: string, keepMs = 3_600_000): Promise<void> {
  const entry = queueEntry(name)
  await acquire(engine, entry)
  expect(await engine.records?.write(entry, { ...RECORD, keepMs })).toBe(true)
  await engine.release(entry)
}

export async function read(engine: Engine, name: string): Promise<string | null | undefined> {
  return (await engine.records?.read('result', name))?.value
}

/** Declares the tests of `once` that every shared engine must pass. */
export function onceAcrossProcesses(urlOf: () => string | Promise<string>): void {
  it('takes over from a killed process', async () => {
    const url = await urlOf()
    const script = fileURLToPath(new URL('runner.mjs', import.meta.url))
    await using runner = new Program(script, [await compiledLibrary(), url])
    await runner.waitForLine(/^working$/)
    const [a, b] = [await open(url), await open(url)]
    const work = vi.fn(() => 'second')
    const calls = Promise.all([a.once('killed', work), b.once('killed', work)])
    await until(async () => (await a.inspect('killed'))?.waiting === 2, { what: 'two waiters' })
    await runner.end('SIGKILL')
    expect(await calls).toEqual(['second', 'second'])
    expect(work).toHaveBeenCalledOnce()
  }, 60_000)

  it('separates results and waiters by namespace, even on a lazy connection', async () => {
    const url = await urlOf()
    await using lazy = createHoldfast({ url, namespace: 'one', ...TIMEOUTS })
    const [one, two] = [
      await open(url, { namespace: 'one' }),
      await open(url, { namespace: 'two' }),
    ]
    const onWaiter = vi.fn()
    const work = vi.fn(() => until(() => onWaiter.mock.calls[0], { what: 'onWaiter' }))
    const first = lazy.once('k', work, { onWaiter })
    await until(() => work.mock.calls.length > 0, { what: 'the work' })
    expect(await two.once('k', () => 2)).toBe(2)
    expect(await one.once('k', () => 1)).toEqual([{ name: 'k' }])
    expect(await first).toEqual([{ name: 'k' }])
  })

  const ROW = { cents: 500n, ids: [-(2n ** 64n) - 1n, 10n ** 400n], rate: 5e21, code: '500E0' }

  it('replays a BigInt as a BigInt', async () => {
    const url = await urlOf()
    const [a, b] = [await open(url), await open(url)]
    expect([await a.once('big', () => ROW), await b.once('big', () => 0)]).toEqual([ROW, ROW])
  })

  it(`repeats no work with a BigInt beside ${NEWEST_RELEASE}`, { tags: ['releases'] }, async () => {
    const url = await urlOf()
    const released = await loadRelease<{ connect: typeof connect }>(NEWEST_RELEASE, ['index.ts'])
    const current = await open(url)
    await using old = await released.connect(url, TIMEOUTS)
    const again = vi.fn()
    const refusal = {
      name: 'ResultError',
      recorded: true,
      message: expect.stringMatching(/BigInt/),
    }
    await current.once('new row', () => ROW)
    await expect(old.once('new row', again)).rejects.toMatchObject(refusal)
    await expect(old.once('old row', () => ROW)).rejects.toMatchObject(refusal)
    await expect(current.once('old row', again)).rejects.toMatchObject(refusal)
    const plain = [500, 5e21, '500E0']
    await current.once('new plain', () => plain)
    await old.once('old plain', () => plain)
    expect(await old.once('new plain', again)).toEqual(plain)
    expect(await current.once('old plain', again)).toEqual(plain)
    expect(again).not.toHaveBeenCalled()
    expect(await old.forgetResult('new row')).toBe(true)
    expect(await current.once('new row', () => 1n)).toBe(1n)
  })

  it('runs each key once for thousands of concurrent callers', async () => {
    const url = await urlOf()
    const clients = await Promise.all([open(url), open(url), open(url)])
    const keys = Number(process.env['HOLDFAST_ONCE_KEYS'] ?? 100)
    let runs = 0
    const call = (holdfast: Holdfast, key: number) =>
      holdfast.once(`load:${key}`, () => ({ key, run: ++runs, padding: 'x'.repeat(key * 20) }))
    const results = await Promise.all(
      clients.flatMap((each) => Array.from({ length: keys * 10 }, (_, n) => call(each, n % keys))),
    )
    expect(results.filter(({ key }, index) => key !== index % keys)).toEqual([])
    expect([runs, new Set(results.map(({ run }) => run)).size]).toEqual([keys, keys])
  }, 120_000)
}

/** The storage at `url` has room for a marker, but not for 200 kB. */
export async function expectMarkerWithoutRoom(url: string, message: RegExp): Promise<void> {
  const work = vi.fn(() => randomBytes(100_000).toString('hex'))
  for (const holdfast of [await open(url), await open(url)]) {
    const expected = { recorded: true, message: expect.stringMatching(message) }
    // The value is retried for one TTL.
    await expect(holdfast.once('no room', work, { ttlMs: 4000 })).rejects.toMatchObject(expected)
    await holdfast.close()
  }
  expect(work).toHaveBeenCalledOnce()
}

interface GuardedDatabase {
  readonly url: string
  readonly connection: { query(sql: string): Promise<unknown> }
  readonly guard: (lease: Lease) => Promise<void>
}

/** Declares the tests of `once` with a guarded transaction. */
export function guardedOnce(create: () => Promise<GuardedDatabase>): void {
  async function setUp() {
    const { url, connection, guard } = await create()
    const log: string[] = []
    const [a, b] = [warningsOf(await open(url), log), await open(url)]
    return { a, b, log, guard, key: randomUUID(), query: (sql: string) => connection.query(sql) }
  }

  it.each([
    ['inside once', 'this'],
    ['around once', 'this'],
    ['around once', 'another'],
  ])('stores nothing for a transaction %s if %s process ends its lease', async (where, who) => {
    const { a, b, guard, key, query } = await setUp()
    await query('BEGIN')
    const call = a.once(key, async (lease) => {
      await guard(lease)
      await (who === 'this' ? a : b).forceRelease(key)
      if (where === 'inside once') await query('COMMIT')
      return 'paid'
    })
    await expect(call).rejects.toMatchObject(
      who === 'this' ? { code: 'HOLDFAST_LEASE_LOST', result: 'paid' } : { name: 'TypeError' },
    )
    await query('ROLLBACK')
    expect(await a.once(key, () => 'again')).toBe('again')
  })

  it('keeps the result of a committed transaction after an unnoticed forced release', async () => {
    const { a, b, log, guard, key, query } = await setUp()
    const work = async (lease: Lease) => {
      await query('BEGIN')
      await guard(lease)
      await b.forceRelease(key)
      await query('COMMIT')
      return 'paid'
    }
    expect([await a.once(key, work), await b.once(key, () => 'again')]).toEqual(['paid', 'paid'])
    expect(log).toEqual([])
  })

  it('fails and keeps no result only if the transaction is around once', async () => {
    const { a, b, log, guard, key, query } = await setUp()
    for (let index = 0; index < 20; index++) {
      await a.once(`${key} ${index}`, async (lease) => {
        await query('BEGIN')
        await guard(lease)
        await query(index % 2 === 0 ? 'COMMIT' : 'ROLLBACK')
      })
    }
    await query('BEGIN')
    await expect(a.once(key, guard)).rejects.toThrow(/still open.*never around once/)
    await query('ROLLBACK')
    expect([await b.once(key, () => 'again'), log]).toEqual(['again', []])
  })
}

interface RawStorage {
  readonly url: string
  /** Counts the stored values that contain "secret", including expired ones. */
  copies(): Promise<number>
  /** Adds more expired records than a few writes sweep. */
  addBacklog?(): Promise<unknown>
}

/** Declares the tests that read an engine's storage directly. */
export function storedCopies(create: () => Promise<RawStorage>): void {
  it.each([
    ['a result', 3_600_000],
    ['a result that has already expired', 1],
  ])('removes %s from storage in forgetResult', async (_, keepMs) => {
    const storage = await create()
    await using holdfast = createHoldfast({ url: storage.url, namespace: 'app', ...TIMEOUTS })
    await holdfast.once('kept', () => 'secret')
    await holdfast.once('forgotten', () => 'secret', { keepMs })
    await storage.addBacklog?.()
    await holdfast.forgetResult('forgotten')
    expect(await storage.copies()).toBe(1)
    expect(await holdfast.once('forgotten', () => 'new')).toBe('new')
  })

  it('stores one copy of a retried write', async () => {
    const storage = await create()
    const { engine } = await open(storage.url)
    const entry = queueEntry('a')
    const write = async () => await engine.records?.write(entry, RECORD)
    await acquire(engine, entry)
    expect(await Promise.all([write(), write()])).toEqual([true, true])
    await engine.release(entry)
    expect(await write()).toBe(true)
    expect(await storage.copies()).toBe(1)
  })
}
