import { connect, createHoldfast, type Engine } from 'holdfast'
import { MemoryStore, memory } from 'holdfast/memory'
import { quorum } from 'holdfast/quorum'
import { queueEntry, SimulatedClock, seededRandom, settled } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { type Fault } from '../../../../src/testing/faulty-engine.ts'
import { checkedFaultyEngine } from '../../../support/faults/plans.ts'
import { watch } from '../../../support/simulation/rig.ts'

/** Three stores, and quorums over them whose nodes follow a fault plan. */
function setUp(nodes = 3) {
  const clock = new SimulatedClock(1_000)
  const random = seededRandom(7)
  const stores = Array.from({ length: nodes }, (_, at) => {
    const nowMicros = () => 1.7e15 + at * 7_000 + Math.floor(clock.now() * 1000)
    return new MemoryStore({ clock, nowMicros })
  })
  const engines = (plans: readonly (readonly Fault[])[] = []): Engine[] =>
    stores.map((store, at) => {
      const engine = memory({ clock, store })
      const plan = plans[at]
      return plan === undefined ? engine : checkedFaultyEngine(engine, { clock, random, plan })
    })
  const process = (plans?: readonly (readonly Fault[])[]) =>
    quorum(engines(plans), { clock, random, nodeTimeoutMs: 200 })
  return { clock, random, stores, engines, process }
}

const LOSE_REQUESTS: readonly Fault[] = [{ loseRequest: 1, patienceMs: 60_000 }]
const LOSE_REPLIES: readonly Fault[] = [{ loseReply: 1, patienceMs: 60_000 }]
const noWait = (entry: ReturnType<typeof queueEntry>) => ({ ...entry, wait: false })
const held = (engine: Engine, name: string) =>
  engine.inspect(name).then((state) => state?.holders[0]?.identity)

/** Closing waits briefly for nodes that do not reply. */
async function end(engine: Engine, clock: SimulatedClock): Promise<void> {
  const closing = engine.close()
  await clock.advance(500)
  await closing
}

describe('quorum configuration', () => {
  it('requires 3, 5, 7 or 9 distinct engines', () => {
    const { engines } = setUp(9)
    const all = engines()
    for (const count of [3, 5, 7, 9]) expect(() => quorum(all.slice(0, count))).not.toThrow()
    for (const count of [0, 1, 2, 4, 6]) {
      expect(() => quorum(all.slice(0, count))).toThrow(RangeError)
    }
    expect(() => quorum([all[0]!, all[1]!, all[0]!])).toThrow(/same engine twice/)
    expect(() => quorum('redis://a' as never)).toThrow(TypeError)
    expect(() => quorum([all[0]!, all[1]!, {} as never])).toThrow(TypeError)
    expect(() => quorum(all.slice(0, 3), { nodeTimeoutMs: 0 })).toThrow(RangeError)
  })

  it('rejects two engines on the same store', async () => {
    const { stores } = setUp(2)
    const [one, other] = stores
    const twice = quorum([one, other, one].map((store) => memory({ store: store! })))
    await expect(twice.acquire(noWait(queueEntry('lock')))).rejects.toMatchObject({
      code: 'HOLDFAST_UNSUPPORTED',
    })
  })

  it('rejects an invalid quorum URL without revealing the password', async () => {
    await expect(connect('quorum:redis://a,redis://b')).rejects.toThrow(RangeError)
    await expect(connect('quorum:redis://a,redis://b,redis://a')).rejects.toThrow(/twice/)
    await expect(connect('quorum:redis://u:se,cret@a,redis://b')).rejects.toThrow(/got 2/)
    const wrong: unknown = await connect('quorum:redis://u:s%zz@a,redis://b,redis://c').catch(
      (error: unknown) => error,
    )
    expect(wrong).toBeInstanceOf(TypeError)
    expect(String(wrong)).not.toContain('zz')
  })

  it('supports only mutexes and elections, and explains why', async () => {
    const engine = setUp().process()
    expect(engine.guarantees).toMatchObject({ fifo: false, kinds: ['mutex', 'election'] })
    const shape = { kind: 'semaphore', capacity: 2 } as const
    await expect(engine.acquire(noWait(queueEntry('lock', { shape })))).rejects.toMatchObject({
      code: 'HOLDFAST_UNSUPPORTED',
      message: expect.stringMatching(/does not support semaphore locks.*majorities/),
    })
  })
})

describe('a node that does not reply', () => {
  it.each([
    ['requests lost', LOSE_REQUESTS],
    ['replies lost', LOSE_REPLIES],
  ] as const)('does not delay any call: %s', async (_, plan) => {
    const { clock, process } = setUp()
    const engine = process([[], plan, []])
    const before = clock.now()
    const entry = queueEntry('lock')
    expect(await engine.acquire(noWait(entry))).toMatchObject({ state: 'held' })
    expect(await engine.renew([entry])).toMatchObject([{ state: 'held' }])
    expect(await engine.release(entry)).toBe(true)
    expect(clock.now()).toBe(before)
    await end(engine, clock)
  })

  it('keeps no lock that it granted without the client knowing', async () => {
    const { clock, stores, process, engines } = setUp()
    const engine = process([[], [], LOSE_REPLIES])
    const others = queueEntry('lock')
    for (const at of [0, 1]) await engines()[at]!.acquire(noWait(others))
    const loser = watch(engine.acquire(noWait(queueEntry('lock'))))
    await clock.advance(3_000)
    expect(loser.value).toMatchObject({ state: 'absent', occupant: { identity: others.identity } })
    await clock.advance(61_000)
    expect(stores[2]!.inspect('lock')).toBeNull()
    await end(engine, clock)
  })

  it.each([0, 1, 2])(
    'does not keep a waiter from learning the holder or acquiring: node %d',
    async (at) => {
      const { clock, random, process, engines } = setUp()
      const others = queueEntry('lock', { ttlMs: 60_000 })
      for (const each of engines()) await each.acquire(noWait(others))
      const engine = process([0, 1, 2].map((node) => (node === at ? LOSE_REQUESTS : [])))
      const holdfast = createHoldfast({ engine, clock, random })
      const late = watch(holdfast.mutex('lock').acquire({ timeoutMs: 50 }))
      await clock.advance(50)
      expect(late.error).toMatchObject({
        code: 'HOLDFAST_ACQUIRE_TIMEOUT',
        occupant: { identity: others.identity },
      })
      const next = watch(holdfast.mutex('lock').acquire())
      await clock.advance(50)
      for (const each of engines()) await each.release(others)
      await clock.advance(1)
      expect(next.value?.held).toBe(true)
      await next.value?.release()
      await end(engine, clock)
    },
  )

  it('delays the first call of a process by at most 20 ms', async () => {
    const { clock, random, engines } = setUp()
    const nodes = engines()
    const never = () => new Promise<never>(() => {})
    Object.assign(nodes[2]!, { origin: never, acquire: never, release: never })
    const engine = quorum(nodes, { clock, random, nodeTimeoutMs: 200 })
    const first = watch(engine.acquire(noWait(queueEntry('lock'))))
    await clock.advance(20)
    expect(first.value).toMatchObject({ state: 'held' })
    await end(engine, clock)
  })

  it('counts as a failed vote, so that two failures in three lose the quorum', async () => {
    const { clock, process } = setUp()
    const engine = process([[], LOSE_REQUESTS, [{ refuse: 1 }]])
    const outcome = watch(engine.acquire(noWait(queueEntry('lock'))))
    await clock.advance(250)
    expect(outcome.error).toMatchObject({
      code: 'HOLDFAST_NO_QUORUM',
      outcome: 'unknown',
      votes: [
        { node: 'faulty memory 1', vote: 'granted' },
        { node: 'faulty memory 2', vote: 'late' },
        { node: 'faulty memory 3', vote: 'failed', error: expect.stringContaining('refused') },
      ],
    })
    await end(engine, clock)
  })
})

describe('a lease on only a minority of nodes', () => {
  it('does not leave the winner queued on that node, where it would block others', async () => {
    const { clock, stores, process, engines } = setUp()
    const nodes = engines()
    const [before, first, next] = [queueEntry('lock'), queueEntry('lock'), queueEntry('lock')]
    for (const node of nodes) await node.acquire(noWait(before))
    const [one, other] = [process(), process()]
    expect(await one.acquire({ ...first, wait: true })).toMatchObject({ state: 'waiting' })
    const behind = await other.acquire({ ...next, wait: true })
    expect(behind).toMatchObject({ state: 'waiting', ahead: 1 })
    const notification = watch(other.wait(next, new AbortController().signal))
    for (const node of nodes.slice(1)) await node.release(before)
    // The winner could crash at any moment, and would then block that node's queue.
    expect(await one.acquire({ ...first, wait: true })).toMatchObject({ state: 'held' })
    await settled()
    expect(stores[0]!.inspect('lock')).toMatchObject({ waiting: 1 })
    await nodes[0]!.release(before)
    await clock.advance(100)
    expect(notification.value).toMatchObject({ state: 'waiting' })
    expect(await held(one, 'lock')).toBe(first.identity)
    await end(one, clock)
    await end(other, clock)
  })

  it('does not block other clients', async () => {
    const { process, engines } = setUp()
    const leftover = queueEntry('lock')
    await engines()[0]!.acquire(noWait(leftover))
    const engine = process()
    const entry = queueEntry('lock')
    expect(await engine.acquire({ ...entry, wait: true })).toMatchObject({ state: 'held' })
    expect(await held(engine, 'lock')).toBe(entry.identity)
    expect(await engine.renew([entry])).toMatchObject([{ state: 'held' }])
  })

  it('is released immediately by the client that lost the vote', async () => {
    const { process, engines, stores } = setUp()
    const others = queueEntry('lock', { minHoldMs: 5_000, lockDelayMs: 5_000 })
    for (const at of [1, 2]) await engines()[at]!.acquire(noWait(others))
    const rival = queueEntry('lock', { minHoldMs: 5_000, lockDelayMs: 5_000 })
    expect(await process().acquire(noWait(rival))).toMatchObject({ state: 'absent' })
    await settled()
    expect(stores[0]!.inspect('lock')).toBeNull()
  })

  it('is not reacquired after the lease is lost', async () => {
    const { process, stores, engines } = setUp()
    const engine = process()
    const entry = queueEntry('lock')
    await engine.acquire(noWait(entry))
    for (const each of engines()) await each.release(entry)
    expect(await engine.renew([entry])).toEqual([{ state: 'absent' }])
    await settled()
    expect(await engine.release(entry)).toBe(false)
    expect(stores.map((store) => store.inspect('lock'))).toEqual([null, null, null])
  })

  it('is released by a holder that lost the other nodes', async () => {
    const { process, stores, engines } = setUp()
    const engine = process()
    const entry = queueEntry('lock')
    await engine.acquire(noWait(entry))
    for (const at of [0, 1]) await engines()[at]!.release(entry)
    expect(await engine.renew([entry])).toEqual([{ state: 'absent' }])
    await settled()
    expect(stores[2]!.inspect('lock')).toBeNull()
  })
})

describe('a queue entry that is released while node requests are in flight', () => {
  it('leaves nothing on a node that grants it later', async () => {
    const { clock, process, stores } = setUp()
    const engine = process([[], [], [{ operations: ['acquire'], delayMs: 100 }]])
    const entry = queueEntry('lock')
    expect(await engine.acquire(noWait(entry))).toMatchObject({ state: 'held' })
    expect(await engine.release(entry)).toBe(true)
    await clock.advance(1_000)
    expect(stores.map((store) => store.inspect('lock'))).toEqual([null, null, null])
    await end(engine, clock)
  })

  it('leaves nothing in a split vote', async () => {
    const { clock, process, engines, stores } = setUp()
    const [, second, third] = engines()
    const others = [queueEntry('lock'), queueEntry('lock')]
    await second!.acquire(noWait(others[0]!))
    await third!.acquire(noWait(others[1]!))
    const engine = process()
    const entry = queueEntry('lock')
    const outcome = watch(engine.acquire({ ...entry, wait: true }))
    await settled()
    expect(stores[0]!.inspect('lock')?.holders[0]?.identity).toBe(entry.identity)
    await engine.release(entry)
    await second!.release(others[0]!)
    await third!.release(others[1]!)
    await clock.advance(1_000)
    expect(outcome.value).toEqual({ state: 'absent' })
    expect(stores.map((store) => store.inspect('lock'))).toEqual([null, null, null])
    await engine.close()
  })
})

describe('a lease', () => {
  it('is in jeopardy while too few nodes reply, and is reported lost at its deadline', async () => {
    const { clock, random, engines } = setUp()
    const unreachable = { fromMs: 2_000, loseRequest: 1, patienceMs: 100 }
    const engine = quorum(engines([[unreachable], [unreachable], []]), {
      clock,
      random,
      nodeTimeoutMs: 200,
    })
    const holdfast = createHoldfast({ engine, clock, random })
    const lease = await holdfast.mutex('lock').acquire({ ttlMs: 3_000 })
    const events: string[] = []
    holdfast.on('jeopardy', ({ error }) => events.push(error.code))
    holdfast.on('lost', ({ error }) => events.push(error.reason))
    await clock.advance(2_500)
    expect(lease.held).toBe(true)
    expect(events).toEqual(['HOLDFAST_NO_QUORUM'])
    await clock.advance(2_500)
    expect(lease.held).toBe(false)
    expect(events).toEqual(['HOLDFAST_NO_QUORUM', 'expired'])
    const closing = holdfast.close()
    await clock.advance(10_000)
    await closing
  })

  it('is restored on a node that lost it, with the same fencing token', async () => {
    const { process, stores, engines } = setUp()
    const engine = process()
    const entry = queueEntry('lock')
    const first = await engine.acquire(noWait(entry))
    await engines()[1]!.release(entry)
    const again = await engine.renew([entry])
    await settled()
    expect(stores[1]!.inspect('lock')?.holders[0]?.identity).toBe(entry.identity)
    expect(again).toMatchObject([{ state: 'held', fence: (first as { fence: number }).fence }])
    expect(await engine.renew([entry])).toMatchObject(again)
    expect(await engine.release(entry)).toBe(true)
    await settled()
    expect(stores.map((store) => store.inspect('lock'))).toEqual([null, null, null])
  })
})

describe('a fencing token', () => {
  /** Without a proposed token, each node derives one from its own wall clock. */
  const withoutProposal = (engines: Engine[]): Engine[] =>
    engines.map((engine) =>
      checkedFaultyEngine(engine, { clock: CLOCK, random: seededRandom(1), plan: [] }),
    )
  const CLOCK = new SimulatedClock()

  it('is written to a majority before it is reported', async () => {
    const { clock, random, engines, stores } = setUp()
    const engine = quorum(withoutProposal(engines()), { clock, random })
    const entry = queueEntry('lock')
    const status = await engine.acquire(noWait(entry))
    expect(status).toMatchObject({ state: 'held' })
    const { fence } = status as { fence: number }
    const stored = stores.map((store) => store.inspect('lock')?.holders[0]?.fence)
    expect(stored.filter((each) => each === fence).length).toBeGreaterThanOrEqual(2)
    await engine.release(entry)
    // Later tokens are still larger without the node whose clock is ahead.
    const later = quorum(withoutProposal(engines([[], [], [{ refuse: 1 }]])), { clock, random })
    const next = await later.acquire(noWait(queueEntry('lock')))
    expect((next as { fence: number }).fence).toBeGreaterThan(fence)
  })

  it('is the same on all nodes in the first round if their clocks are known', async () => {
    const { process, stores } = setUp()
    const status = await process().acquire(noWait(queueEntry('lock')))
    const { fence } = status as { fence: number }
    const stored = stores.map((store) => store.inspect('lock')?.holders[0]?.fence)
    expect(stored).toEqual([fence, fence, fence])
  })
})

describe('a node that is unresponsive for a minute', () => {
  function process(at: number, ttlMs: number) {
    const { clock, engines, random, stores } = setUp()
    const plan = [{ ...LOSE_REQUESTS[0]!, untilMs: 60_000 }]
    const engine = quorum(engines(stores.map((_, node) => (node === at ? plan : []))), {
      clock,
      random,
    })
    const holdfast = createHoldfast({ engine, clock, random, ttlMs })
    const lost: string[] = []
    holdfast.on('lost', ({ lease }) => lost.push(lease.name))
    return { clock, holdfast, lost, stores }
  }

  it('causes no lease loss, even with a short TTL and waiters in the same process', async () => {
    const { clock, holdfast, lost } = process(0, 1000)
    const held = watch(holdfast.mutex('held').acquire())
    await clock.advance(3_000)
    expect(held.value?.held).toBe(true)
    const waiting = ['held', 'held', 'other'].map((name) => watch(holdfast.mutex(name).acquire()))
    await clock.advance(10_000)
    expect(lost).toEqual([])
    expect(waiting.map((each) => each.settled)).toEqual([false, false, true])
    const closed = watch(holdfast.close())
    await clock.advance(2_000)
    expect(closed.settled).toBe(true)
  })

  it.each([0, 1, 2])(
    'does not change the order in which waiters acquire the lock: node %i',
    async (at) => {
      const { clock, holdfast } = process(at, 10_000)
      const held = watch(holdfast.mutex('m').acquire())
      await clock.advance(3_000)
      const turns: number[] = []
      for (let turn = 0; turn < 5; turn++) {
        void holdfast.mutex('m').run(() => turns.push(turn))
        await clock.advance(1)
      }
      await clock.advance(10_000)
      void held.value?.release()
      await clock.advance(1_000)
      expect(turns).toEqual([0, 1, 2, 3, 4])
    },
  )

  it('receives a copy of a handed-off lease once it replies again', async () => {
    const { clock, holdfast, stores } = process(0, 10_000)
    const held = watch(holdfast.mutex('m').acquire())
    await clock.advance(3_000)
    const next = watch(holdfast.mutex('m').acquire())
    await clock.advance(10_000)
    void held.value?.release()
    await clock.advance(1_000)
    expect(next.value?.held).toBe(true)
    await clock.advance(150_000)
    expect(next.value?.held).toBe(true)
    expect(stores.map((store) => store.size.locks)).toEqual([1, 1, 1])
  })
})
