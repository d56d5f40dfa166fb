import { connect } from 'holdfast'
import { describe, expect, it, onTestFinished } from 'vitest'
import { startPostgres } from '../support/servers/postgres.ts'
import { startServer } from '../support/servers/servers.ts'
import { CliSandbox, until } from './support.ts'

async function setUp(url?: string) {
  const sandbox = new CliSandbox()
  sandbox.url = url ?? `sqlite:${sandbox.file('locks.db')}`
  const holdfast = await connect(sandbox.url, url ? { commandTimeoutMs: 20_000 } : {})
  onTestFinished(() => holdfast.close().then(() => sandbox.dispose()))
  return { sandbox, holdfast }
}

async function showAndForget(url?: string): Promise<void> {
  const { sandbox, holdfast } = await setUp(url)
  const before = Date.now()
  await holdfast.once('paid', () => 'SECRET', { keepMs: 172_800_000, fingerprint: 'SECRET' })
  const [text, json] = [
    await sandbox.runInProcess(['show', 'paid']),
    await sandbox.runInProcess(['show', 'paid', '--json']),
  ]
  expect(text).toMatchObject({ code: 1, err: '' })
  expect(text.out).toMatch(
    /A result of once\(\) is stored until \d{4}-\d\d-\d\d \d\d:\d\d:\d\d \S+\./,
  )
  expect(text.out + json.out).not.toContain('SECRET')
  const storedAt = JSON.parse(json.out).result.expiresAt - 172_800_000
  expect(storedAt).toBeGreaterThan(before - 1000)
  expect(storedAt).toBeLessThan(Date.now() + 1000)
  expect(await holdfast.forgetResult('paid')).toBe(true)
  expect((await sandbox.runInProcess(['show', 'paid'])).out).toBe('paid: no holders or waiters.\n')
  expect(await holdfast.once('paid', () => 'again')).toBe('again')
  await holdfast.close()
}

describe('a result of once is shown without its value until it is forgotten', () => {
  it('on SQLite', () => showAndForget())

  it('on Redis', { tags: ['redis'] }, async () => {
    await using server = await startServer()
    await showAndForget(server.url)
  })

  it('on PostgreSQL', { tags: ['postgresql'] }, async () => {
    await using server = await startPostgres()
    await showAndForget(server.url)
  })
})

async function countLocalWaiters(url?: string): Promise<void> {
  const { sandbox, holdfast } = await setUp(url)
  const hang = () => new Promise<never>(() => {})
  void Promise.allSettled([1, 2, 3, 4].map(() => holdfast.once('paid', hang)))
  await until(async () => (await holdfast.status()).contended[0]?.waiting === 3, {
    what: 'the notice',
  })
  expect((await sandbox.runInProcess(['show', 'paid'])).out).toMatch(
    /3 waiters.*3 calls waiting inside process \d+/s,
  )
  expect(
    JSON.parse((await sandbox.runInProcess(['list', '--waiting', '--json'])).out),
  ).toMatchObject({
    name: 'paid',
    waiting: 3,
    localWaiters: [{ pid: process.pid, count: 3 }],
  })
  await holdfast.close()
}

describe('the calls that wait inside another process are counted', () => {
  it('on SQLite', () => countLocalWaiters())

  it('on Redis', { tags: ['redis'] }, async () => {
    await using server = await startServer()
    await countLocalWaiters(server.url)
  })

  it('on PostgreSQL', { tags: ['postgresql'] }, async () => {
    await using server = await startPostgres()
    await countLocalWaiters(server.url)
  })
})

it('names the deadlock that a lock is part of', async () => {
  const { sandbox, holdfast } = await setUp()
  const [a, b, queue] = [holdfast.mutex('a'), holdfast.mutex('b'), holdfast.mutex('queue')]
  await queue.acquire()
  const calls = [a.run(() => b.acquire()), b.run(() => a.acquire()), queue.acquire()]
  void Promise.allSettled(calls)
  await until(async () => (await holdfast.deadlocks()).length === 1, { what: 'the deadlock' })
  expect((await sandbox.runInProcess(['show', 'b'])).out).toMatch(/deadlock of a, b\./i)
  expect(
    JSON.parse((await sandbox.runInProcess(['show', 'a', '--json'])).out).deadlock.locks,
  ).toEqual(['a', 'b'])
  expect((await sandbox.runInProcess(['show', 'queue'])).out).not.toMatch(/deadlock/i)
})

it.for([
  ['UTC', 'UTC'],
  ['Asia/Kolkata', '+0530'],
] as const)('prints times in %s with their zone', async ([TZ, zone]) => {
  const { sandbox, holdfast } = await setUp()
  await holdfast.mutex('a').acquire()
  const { out } = await sandbox.holdfast(['show', 'a'], { TZ }).end()
  expect(/\d\d:\d\d:\d\d (\S+)/.exec(out)?.[1]).toBe(zone)
})
