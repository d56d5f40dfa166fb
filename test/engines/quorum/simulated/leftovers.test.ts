import { createHoldfast, type Engine } from 'holdfast'
import { MemoryStore, memory } from 'holdfast/memory'
import { quorum } from 'holdfast/quorum'
import { queueEntry, SimulatedClock, seededRandom, settled } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import type { EntryStatus } from '../../../../src/core/contract/engine.ts'
import { EngineError } from '../../../../src/core/contract/errors.ts'
import { watch } from '../../../support/simulation/rig.ts'

/** Three stores, and engines on them whose methods a test can replace. */
function setUp() {
  const clock = new SimulatedClock(1_000)
  const random = seededRandom(7)
  const stores = Array.from({ length: 3 }, (_, at) => {
    const nowMicros = () => 1.7e15 + at * 7_000 + Math.floor(clock.now() * 1000)
    return new MemoryStore({ clock, nowMicros })
  })
  const engines = () => stores.map((store) => memory({ clock, store }))
  const quorumOf = (nodes: readonly Engine[]) =>
    quorum(nodes, { clock, random, nodeTimeoutMs: 200 })
  return { clock, random, stores, engines, quorumOf }
}

const noWait = (entry: ReturnType<typeof queueEntry>) => ({ ...entry, wait: false })
const holderOf = (store: MemoryStore) => store.inspect('lock')?.holders[0]?.identity

const refused = new EngineError({
  engine: 'memory',
  operation: 'renew',
  outcome: 'none',
  transient: true,
  problem: 'refused',
})

describe("a node's grant that was kept after a split vote", () => {
  it('is released if that node rejects the next request', async () => {
    const { clock, stores, engines, quorumOf } = setUp()
    const [first, second, third] = engines() as [Engine, Engine, Engine]
    await second.acquire(noWait(queueEntry('lock')))
    await third.acquire(noWait(queueEntry('lock')))
    first.renew = async () => {
      throw refused
    }
    const engine = quorumOf([first, second, third])
    const loser = watch(engine.acquire(noWait(queueEntry('lock'))))
    await clock.advance(3_000)
    expect(loser.value).toMatchObject({ state: 'absent' })
    expect(stores[0]!.inspect('lock')).toBeNull()
    await engine.close()
  })
})

describe('a call with the same identity but another lock name', () => {
  it('does not affect the existing lease', async () => {
    const { clock, stores, engines, quorumOf } = setUp()
    const engine = quorumOf(engines())
    const entry = queueEntry('lock', { ttlMs: 60_000 })
    expect(await engine.acquire(noWait(entry))).toMatchObject({ state: 'held' })
    const other = { ...entry, name: 'other' }
    expect(await engine.renew([other])).toMatchObject([{ state: 'absent' }])
    expect(await engine.release(other)).toBe(false)
    expect(await engine.acquire(noWait(other))).toMatchObject({ state: 'held' })
    expect(await engine.release(other)).toBe(true)
    await clock.advance(1_000)
    expect(stores.map(holderOf)).toEqual(stores.map(() => entry.identity))
    expect(await engine.renew([entry])).toMatchObject([{ state: 'held' }])
    expect(await engine.release(entry)).toBe(true)
    await engine.close()
  })
})

describe('a release that reaches a node late', () => {
  it('does not undo a later grant of the same identity', async () => {
    const { clock, stores, engines, quorumOf } = setUp()
    const [first, second, third] = engines() as [Engine, Engine, Engine]
    const entry = queueEntry('lock', { ttlMs: 60_000, waitTtlMs: 60_000 })
    const release = third.release.bind(third)
    let arrive = () => {}
    const engine = quorumOf([first, second, third])
    expect(await engine.acquire(noWait(entry))).toMatchObject({ state: 'held' })
    // Two nodes lost the lease. The third is released, but that request is delayed.
    for (const each of engines().slice(0, 2)) await each.release(entry)
    third.release = (...args) => {
      third.release = release
      return new Promise((resolve) => {
        arrive = () => resolve(release(...args))
      })
    }
    expect(await engine.renew([entry])).toEqual([{ state: 'absent' }])
    first.acquire = async () => {
      throw refused
    }
    const again = watch(engine.acquire({ ...entry, wait: true }))
    await clock.advance(1_000)
    arrive()
    await settled()
    const [, one, other] = stores.map(holderOf)
    const kept = one !== undefined && one === other
    expect(again.value?.state !== 'held' || kept).toBe(true)
    const later = watch(engine.acquire({ ...entry, wait: true }))
    await clock.advance(1_000)
    expect(later.value).toMatchObject({ state: 'held' })
    expect(holderOf(stores[1]!)).toBe(holderOf(stores[2]!))
    await engine.release(entry)
    await settled()
    expect(stores.map(holderOf)).toEqual([undefined, undefined, undefined])
    await engine.close()
  })
})

describe("a node's grant that arrives after its round was abandoned", () => {
  it('is not counted by a renewal while its release is in flight', async () => {
    const { clock, stores, engines, quorumOf } = setUp()
    const [first, second, third] = engines() as [Engine, Engine, Engine]
    const entry = queueEntry('lock', { ttlMs: 1_000, waitTtlMs: 1_000 })
    const others = queueEntry('lock', { ttlMs: 60_000 })
    await third.acquire(noWait(others))
    // Both the acquire and the release are delayed on the first node.
    const [acquire, release] = [first.acquire.bind(first), first.release.bind(first)]
    let finishAcquire = () => {}
    let finishRelease = () => {}
    first.acquire = (claim) => {
      first.acquire = acquire
      return new Promise((resolve) => {
        finishAcquire = () => resolve(acquire(claim))
      })
    }
    first.release = (...args) => {
      first.release = release
      return new Promise((resolve) => {
        finishRelease = () => resolve(release(...args))
      })
    }
    const engine = quorumOf([first, second, third])
    const outcome = watch(engine.acquire(noWait(entry)))
    // The second node's grant is kept after the split vote, and the third is free next round.
    await clock.advance(200)
    await third.release(others)
    await clock.advance(150)
    expect(outcome.value).toMatchObject({ state: 'held' })
    finishAcquire()
    await settled()
    expect(stores.map(holderOf)).toEqual([entry.identity, entry.identity, entry.identity])
    // Only the first node and one other confirm, and the first is about to be released.
    third.renew = async () => {
      throw refused
    }
    const [status] = await engine.renew([entry])
    expect(status).toMatchObject({ state: 'unknown' })
    finishRelease()
    await engine.release(entry)
    await clock.advance(1_000)
    await engine.close()
  })
})

describe('a waiter behind a stale lease on one node', () => {
  it('acquires the lock soon after a majority is free', async () => {
    const { clock, random, engines, quorumOf } = setUp()
    const [first, second, third] = engines() as [Engine, Engine, Engine]
    await first.acquire(noWait(queueEntry('lock', { ttlMs: 600_000 })))
    const holder = queueEntry('lock', { ttlMs: 600_000 })
    for (const each of [second, third]) await each.acquire(noWait(holder))
    const holdfast = createHoldfast({ engine: quorumOf(engines()), clock, random })
    const mutex = holdfast.mutex('lock')
    const [one, other] = [watch(mutex.acquire()), watch(mutex.acquire())]
    await clock.advance(1_000)
    for (const each of [second, third]) await each.release(holder)
    await clock.advance(500)
    const winner = one.value ?? other.value
    expect(winner).toBeDefined()
    await winner!.release()
    await clock.advance(500)
    expect(one.value?.held === true || other.value?.held === true).toBe(true)
    await one.value?.release()
    await other.value?.release()
    await holdfast.close()
  })
})

describe('a queue entry that expired during wait()', () => {
  it('turns a late grant into a poll, because the entry may have been enqueued again', async () => {
    const { clock, engines, quorumOf } = setUp()
    const others = queueEntry('lock', { ttlMs: 600_000 })
    for (const each of engines()) await each.acquire(noWait(others))
    const nodes = engines()
    const [first] = nodes as [Engine]
    const engine = quorumOf(nodes)
    const entry = queueEntry('lock', { waitTtlMs: 1_000 })
    const waits = { ...entry, wait: true }
    expect(await engine.acquire(waits)).toMatchObject({ state: 'waiting' })
    let notify: (notification: EntryStatus) => void = () => {}
    first.wait = () =>
      new Promise((resolve) => {
        notify = resolve
      })
    const notification = watch(engine.wait(entry, new AbortController().signal))
    await settled()
    // The entry is not renewed for longer than its TTL.
    await clock.advance(1_500)
    expect(await engine.renew([entry])).toMatchObject([{ state: 'absent' }])
    expect(await engine.acquire(waits)).toMatchObject({ state: 'waiting' })
    notify({ state: 'held', fence: 1, deadline: clock.now() + 1_000 })
    await settled()
    expect(notification.value).toMatchObject({ state: 'waiting', lookMs: 0 })
    await engine.release(entry)
    await clock.advance(1_000)
    await engine.close()
  })
})

describe('a queue entry that expired before wait()', () => {
  // wait() starts between the expiry and the new acquire.
  it('is notified of its grant after it is enqueued again', async () => {
    const { clock, engines, quorumOf } = setUp()
    const others = queueEntry('lock', { ttlMs: 600_000 })
    for (const each of engines()) await each.acquire(noWait(others))
    const engine = quorumOf(engines())
    const entry = queueEntry('lock', { waitTtlMs: 1_000 })
    const waits = { ...entry, wait: true }
    expect(await engine.acquire(waits)).toMatchObject({ state: 'waiting' })
    await clock.advance(1_500)
    expect(await engine.renew([entry])).toMatchObject([{ state: 'absent' }])
    const [leaves, stays] = [new AbortController(), new AbortController()]
    const left = watch(engine.wait(entry, leaves.signal))
    const notification = watch(engine.wait(entry, stays.signal))
    leaves.abort(new Error('enough'))
    await settled()
    expect([left.error, notification.settled]).toEqual([new Error('enough'), false])
    expect(await engine.acquire(waits)).toMatchObject({ state: 'waiting' })
    for (const each of engines()) await each.release(others)
    await settled()
    expect(notification.value).toMatchObject({ state: 'held' })
    await engine.release(entry)
    const never = watch(engine.wait(entry, stays.signal))
    await engine.close()
    await settled()
    expect(never.error).toMatchObject({ code: 'HOLDFAST_CLOSED' })
  })
})

describe('a poll that hangs on a node', () => {
  it('does not reacquire a lease that was granted in the meantime', async () => {
    const { clock, stores, engines, quorumOf } = setUp()
    const holder = queueEntry('lock', { ttlMs: 600_000 })
    const before = queueEntry('lock', { waitTtlMs: 600_000 })
    for (const each of engines()) {
      await each.acquire(noWait(holder))
      await each.acquire({ ...before, wait: true })
    }
    const nodes = engines()
    const [first] = nodes as [Engine]
    const renew = first.renew.bind(first)
    first.renew = () => {
      first.renew = renew
      return new Promise(() => {})
    }
    const engine = quorumOf(nodes)
    const entry = queueEntry('lock', { ttlMs: 60_000, waitTtlMs: 60_000 })
    expect(await engine.acquire({ ...entry, wait: true })).toMatchObject({ state: 'waiting' })
    const poll = watch(engine.renew([entry]))
    await settled()
    for (const each of engines()) {
      await each.release(before)
      await each.release(holder)
    }
    const next = watch(engine.renew([entry]))
    await clock.advance(100)
    expect(next.value).toMatchObject([{ state: 'held' }])
    expect(poll.value).toBeUndefined()
    let acquires = 0
    for (const node of nodes) {
      const acquire = node.acquire.bind(node)
      node.acquire = (claim) => {
        acquires++
        return acquire(claim)
      }
    }
    await clock.advance(1_000)
    expect(poll.value).toEqual(next.value)
    expect(acquires).toBe(0)
    const holders = stores.map(holderOf)
    expect(holders.filter((identity) => identity === entry.identity).length).toBeGreaterThan(1)
    await engine.release(entry)
    await clock.advance(1_000)
    await engine.close()
  })
})

describe('a quorum of quorums', () => {
  it('issues a fencing token no smaller than the requested one', async () => {
    const { engines, quorumOf } = setUp()
    const fence = 1.9e15
    expect(
      await quorumOf(engines()).acquire({ ...noWait(queueEntry('lock')), fence }),
    ).toMatchObject({
      state: 'held',
      fence,
    })
  })
})
