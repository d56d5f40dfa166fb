// @module-tag redis
import type { Engine, Holdfast, Ownership, QueueEntry, Shape } from 'holdfast'
import { describe, expect, it, vi } from 'vitest'
import { queueEntry } from '../../../../src/testing/contract/steps.ts'
import { type RunningServer, startServer } from '../../../support/servers/servers.ts'
import { until } from '../../../support/until.ts'
import { protectedClient } from './support.ts'

const SHAPES: readonly Shape[] = [
  { kind: 'mutex', capacity: 1 },
  { kind: 'semaphore', capacity: 1 },
]
const RECOVERY = { scope: 'server' }

/** Moves the start of the pause into the past, so that only longer spans still have to wait. */
async function backdatePause(server: RunningServer, holdfast: Holdfast, ms: number): Promise<void> {
  await server.call('hset', '{holdfast:}~history', 'blind', Date.now() - ms, 'until', 0)
  expect(await holdfast.recovery()).toBeNull()
}

/** The entry of a renewing lease, whose stored grant TTL does not reveal its span. */
function waiterOf(shape: Shape, ttlMs: number): QueueEntry {
  return queueEntry('a', { shape, ttlMs, grantTtlMs: 10_000 })
}

async function poll(engine: Engine, entry: QueueEntry) {
  return (await engine.renew([entry]))[0]
}

describe.each(SHAPES)('a waiter for a $kind', (shape) => {
  const short = () => waiterOf(shape, 10_000)

  it.each([
    ['acquire', (engine: Engine) => engine.acquire({ ...short(), wait: false })],
    ['release', (engine: Engine) => engine.release(short())],
    ['renewal', (engine: Engine) => engine.renew([short()])],
  ])('is not granted before its span has passed by a shorter %s', async (_, call) => {
    await using server = await startServer()
    await using holdfast = await protectedClient(server.url)
    const { engine } = holdfast
    const waiter = waiterOf(shape, 60_000)
    await engine.acquire({ ...waiter, wait: true })
    await backdatePause(server, holdfast, 10_000)
    await call(engine)
    expect(await holdfast.inspect('a')).toMatchObject({ holders: [], waiting: 1 })
    expect(await poll(engine, waiter)).toMatchObject({ state: 'waiting', recovery: RECOVERY })
  })

  it('is woken instead of granted until 60 s have passed, and skipped if it is gone', async () => {
    await using server = await startServer()
    await using holdfast = await protectedClient(server.url)
    const { engine } = holdfast
    await backdatePause(server, holdfast, 10_000)
    const [first, second, third] = [short(), short(), short()]
    const notification = (entry: QueueEntry) => engine.wait(entry, new AbortController().signal)
    await engine.acquire({ ...first, wait: false })
    await using gone = await protectedClient(server.url)
    await gone.engine.acquire({ ...short(), wait: true })
    await gone.engine.close()
    await until(async () => (await server.cli('pubsub', 'channels')).trim() === '', {
      what: 'the subscription to end',
    })
    for (const entry of [second, third]) await engine.acquire({ ...entry, wait: true })
    const woken = notification(second)
    await engine.release(first)
    expect(await holdfast.inspect('a')).toMatchObject({ holders: [], waiting: 2 })
    expect(await woken).toMatchObject({ state: 'waiting', lookMs: 0 })
    expect(await poll(engine, second)).toMatchObject({ state: 'held' })

    await backdatePause(server, holdfast, 60_000)
    await engine.release(second)
    expect((await holdfast.inspect('a'))?.holders).toMatchObject([{ identity: third.identity }])
  })

  it('polls often enough to notice that the pause has ended early', async () => {
    await using server = await startServer()
    await using holdfast = await protectedClient(server.url)
    const status = await holdfast.engine.acquire({ ...waiterOf(shape, 60_000), wait: true })
    expect(status).toMatchObject({ state: 'waiting', lookMs: 250, recovery: RECOVERY })
  })
})

describe('an owned lock', () => {
  const lock = (holdfast: Holdfast, owner: string) =>
    holdfast.mutex('a', { ttlMs: 60_000 }).ownedBy(owner)

  it.each([
    ['is not granted to another owner', 'bob', false],
    ['is not confirmed to a listed owner', 'ann', true],
  ])('%s before its TTL has passed', async (_, owner, keepData) => {
    await using server = await startServer()
    await using exited = await protectedClient(server.url)
    await exited.endRecovery()
    await lock(exited, 'ann').acquire({ ttlMs: 600_000 })
    await exited.close()
    await server.restart({ keepData })
    await using holdfast = await protectedClient(server.url)
    await backdatePause(server, holdfast, 10_000)
    expect(await lock(holdfast, owner).tryAcquire({ ttlMs: 3_600_000 })).toBeNull()
    expect(await server.call('pttl', 'holdfast:a')).toBeLessThanOrEqual(600_000)
    await expect(lock(holdfast, owner).acquire({ timeoutMs: 1000 })).rejects.toMatchObject({
      recovery: RECOVERY,
    })
    const acquiring = lock(holdfast, owner).acquire({ timeoutMs: 30_000 })
    await backdatePause(server, holdfast, 60_000)
    await acquiring
  })

  it('is granted once its TTL has passed, while longer spans still wait', async () => {
    await using server = await startServer()
    await using holdfast = await protectedClient(server.url)
    await backdatePause(server, holdfast, 20_000)
    expect(await lock(holdfast, 'ann').tryAcquire({ ttlMs: 20_000 })).not.toBeNull()
  })

  it('is granted to concurrent calls of its owner without a handoff', async () => {
    await using server = await startServer()
    await using first = await protectedClient(server.url)
    await using second = await protectedClient(server.url)
    for (const holdfast of [first, second]) await backdatePause(server, holdfast, 10_000)
    const attempt = (holdfast: Holdfast) => lock(holdfast, 'ann').tryAcquire({ ttlMs: 10_000 })
    const renew = first.engine.renew.bind(first.engine)
    let concurrent: Ownership | null = null
    // By now the placeholder has been released, and the owner's entry is still waiting.
    vi.spyOn(first.engine, 'renew').mockImplementation(async (entries, onStatus) => {
      if ((await second.inspect('a'))?.holders.length === 0) concurrent = await attempt(second)
      return await renew(entries, onStatus)
    })
    const ownership = await attempt(first)
    expect(concurrent).toMatchObject({ fence: ownership?.fence })
  })
})
