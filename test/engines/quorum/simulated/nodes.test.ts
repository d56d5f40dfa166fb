import { connect, createHoldfast, type Engine } from 'holdfast'
import { MemoryStore, memory } from 'holdfast/memory'
import { quorum } from 'holdfast/quorum'
import { queueEntry, SimulatedClock, seededRandom, settled } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { type Fault, faultyEngine } from '../../../../src/testing/faulty-engine.ts'
import { watch } from '../../../support/rig.ts'

/** Three stores, and quorums over them whose nodes fail as told. */
function world(nodes = 3) {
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
      return plan === undefined ? engine : faultyEngine(engine, { clock, random, plan })
    })
  const process = (plans?: readonly (readonly Fault[])[]) =>
    quorum(engines(plans), { clock, random, nodeTimeoutMs: 200 })
  return { clock, random, stores, engines, process }
}

const DEAF: readonly Fault[] = [{ loseRequest: 1, patienceMs: 60_000 }]
const MUTE: readonly Fault[] = [{ loseReply: 1, patienceMs: 60_000 }]
const now = (asked: ReturnType<typeof queueEntry>) => ({ ...asked, wait: false })
const held = (engine: Engine, name: string) =>
  engine.inspect(name).then((state) => state?.holders[0]?.identity)

/** Closing waits a little for nodes that do not answer. */
async function end(engine: Engine, clock: SimulatedClock): Promise<void> {
  const closing = engine.close()
  await clock.advance(500)
  await closing
}

describe('what a quorum is made of', () => {
  it('is 3, 5, 7 or 9 different engines', () => {
    const { engines } = world(9)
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

  it('counts no store twice', async () => {
    const { stores } = world(2)
    const [one, other] = stores
    const twice = quorum([one, other, one].map((store) => memory({ store: store! })))
    await expect(twice.acquire(now(queueEntry('lock')))).rejects.toMatchObject({
      code: 'HOLDFAST_UNSUPPORTED',
    })
  })

  it('is named in a URL', async () => {
    await expect(connect('quorum:redis://a,redis://b')).rejects.toThrow(RangeError)
    await expect(connect('quorum:redis://a,redis://b,redis://a')).rejects.toThrow(/twice/)
    await expect(connect('quorum:redis://u:se,cret@a,redis://b')).rejects.toThrow(/got 2/)
    const wrong: unknown = await connect('quorum:redis://u:s%zz@a,redis://b,redis://c').catch(
      (error: unknown) => error,
    )
    expect(wrong).toBeInstanceOf(TypeError)
    expect(String(wrong)).not.toContain('zz')
  })

  it('serves locks of one holder, and says why no others', async () => {
    const engine = world().process()
    expect(engine.guarantees).toMatchObject({ fifo: false, kinds: ['mutex', 'election'] })
    const shape = { kind: 'semaphore', capacity: 2 } as const
    await expect(engine.acquire(now(queueEntry('lock', { shape })))).rejects.toMatchObject({
      code: 'HOLDFAST_UNSUPPORTED',
      message: expect.stringMatching(/does not support semaphore locks.*majorities/),
    })
  })
})

describe('a node that gives no answer', () => {
  it.each([
    ['deaf', DEAF],
    ['mute', MUTE],
  ] as const)('delays nobody: %s', async (_, plan) => {
    const { clock, process } = world()
    const engine = process([[], plan, []])
    const before = clock.now()
    const asked = queueEntry('lock')
    expect(await engine.acquire(now(asked))).toMatchObject({ state: 'held' })
    expect(await engine.renew([asked])).toMatchObject([{ state: 'held' }])
    expect(await engine.release(asked)).toBe(true)
    expect(clock.now()).toBe(before)
    await end(engine, clock)
  })

  it('keeps nothing that it took unheard', async () => {
    const { clock, stores, process, engines } = world()
    const engine = process([[], [], MUTE])
    const others = queueEntry('lock')
    for (const at of [0, 1]) await engines()[at]!.acquire(now(others))
    const beaten = watch(engine.acquire(now(queueEntry('lock'))))
    await clock.advance(3_000)
    expect(beaten.value).toMatchObject({ state: 'absent', occupant: { identity: others.identity } })
    await clock.advance(61_000)
    expect(stores[2]!.inspect('lock')).toBeNull()
    await end(engine, clock)
  })

  it.each([0, 1, 2])('keeps no waiter from hearing that the lock is taken: node %d', async (at) => {
    const { clock, random, process, engines } = world()
    const others = queueEntry('lock', { ttlMs: 60_000 })
    for (const each of engines()) await each.acquire(now(others))
    const engine = process([0, 1, 2].map((node) => (node === at ? DEAF : [])))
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
  })

  it('delays the first call of a process no more than it must', async () => {
    const { clock, random, engines } = world()
    const nodes = engines()
    const never = () => new Promise<never>(() => {})
    Object.assign(nodes[2]!, { origin: never, acquire: never, release: never })
    const engine = quorum(nodes, { clock, random, nodeTimeoutMs: 200 })
    const first = watch(engine.acquire(now(queueEntry('lock'))))
    await clock.advance(20)
    expect(first.value).toMatchObject({ state: 'held' })
    await end(engine, clock)
  })

  it('is counted, so that two of three are no quorum', async () => {
    const { clock, process } = world()
    const engine = process([[], DEAF, [{ refuse: 1 }]])
    const outcome = watch(engine.acquire(now(queueEntry('lock'))))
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

describe('what a minority keeps', () => {
  it('holds no line up behind a place that has the lock without it', async () => {
    const { clock, stores, process, engines } = world()
    const nodes = engines()
    const [before, first, next] = [queueEntry('lock'), queueEntry('lock'), queueEntry('lock')]
    for (const node of nodes) await node.acquire(now(before))
    const [one, other] = [process(), process()]
    expect(await one.acquire({ ...first, wait: true })).toMatchObject({ state: 'waiting' })
    const behind = await other.acquire({ ...next, wait: true })
    expect(behind).toMatchObject({ state: 'waiting', ahead: 1 })
    const news = watch(other.wait(next, new AbortController().signal))
    for (const node of nodes.slice(1)) await node.release(before)
    // Who wins now may be dead a moment later, and would stand in front there.
    expect(await one.acquire({ ...first, wait: true })).toMatchObject({ state: 'held' })
    await settled()
    expect(stores[0]!.inspect('lock')).toMatchObject({ waiting: 1 })
    await nodes[0]!.release(before)
    await clock.advance(100)
    expect(news.value).toMatchObject({ state: 'waiting' })
    expect(await held(one, 'lock')).toBe(first.identity)
    await end(one, clock)
    await end(other, clock)
  })

  it('keeps nobody out', async () => {
    const { process, engines } = world()
    const leftover = queueEntry('lock')
    await engines()[0]!.acquire(now(leftover))
    const engine = process()
    const asked = queueEntry('lock')
    expect(await engine.acquire({ ...asked, wait: true })).toMatchObject({ state: 'held' })
    expect(await held(engine, 'lock')).toBe(asked.identity)
    expect(await engine.renew([asked])).toMatchObject([{ state: 'held' }])
  })

  it('is given back at once by the client that was beaten', async () => {
    const { process, engines, stores } = world()
    const others = queueEntry('lock', { minHoldMs: 5_000, lockDelayMs: 5_000 })
    for (const at of [1, 2]) await engines()[at]!.acquire(now(others))
    const rival = queueEntry('lock', { minHoldMs: 5_000, lockDelayMs: 5_000 })
    expect(await process().acquire(now(rival))).toMatchObject({ state: 'absent' })
    await settled()
    expect(stores[0]!.inspect('lock')).toBeNull()
  })

  it('is not taken again for a lease that is lost', async () => {
    const { process, stores, engines } = world()
    const engine = process()
    const asked = queueEntry('lock')
    await engine.acquire(now(asked))
    for (const each of engines()) await each.release(asked)
    expect(await engine.renew([asked])).toEqual([{ state: 'absent' }])
    await settled()
    expect(await engine.release(asked)).toBe(false)
    expect(stores.map((store) => store.inspect('lock'))).toEqual([null, null, null])
  })

  it('is given up by a holder that lost the rest', async () => {
    const { process, stores, engines } = world()
    const engine = process()
    const asked = queueEntry('lock')
    await engine.acquire(now(asked))
    for (const at of [0, 1]) await engines()[at]!.release(asked)
    expect(await engine.renew([asked])).toEqual([{ state: 'absent' }])
    await settled()
    expect(stores[2]!.inspect('lock')).toBeNull()
  })
})

describe('a place that is left while nodes are asked', () => {
  it('leaves nothing on a node that grants it later', async () => {
    const { clock, process, stores } = world()
    const engine = process([[], [], [{ operations: ['acquire'], delayMs: 100 }]])
    const asked = queueEntry('lock')
    expect(await engine.acquire(now(asked))).toMatchObject({ state: 'held' })
    expect(await engine.release(asked)).toBe(true)
    await clock.advance(1_000)
    expect(stores.map((store) => store.inspect('lock'))).toEqual([null, null, null])
    await end(engine, clock)
  })

  it('leaves nothing in a split vote', async () => {
    const { clock, process, engines, stores } = world()
    const [, second, third] = engines()
    const others = [queueEntry('lock'), queueEntry('lock')]
    await second!.acquire(now(others[0]!))
    await third!.acquire(now(others[1]!))
    const engine = process()
    const asked = queueEntry('lock')
    const outcome = watch(engine.acquire({ ...asked, wait: true }))
    await settled()
    expect(stores[0]!.inspect('lock')?.holders[0]?.identity).toBe(asked.identity)
    await engine.release(asked)
    await second!.release(others[0]!)
    await third!.release(others[1]!)
    await clock.advance(1_000)
    expect(outcome.value).toEqual({ state: 'absent' })
    expect(stores.map((store) => store.inspect('lock'))).toEqual([null, null, null])
    await engine.close()
  })
})

describe('a lease', () => {
  it('is unknown while too few answer, and told lost at its deadline', async () => {
    const { clock, random, engines } = world()
    const away = { fromMs: 2_000, loseRequest: 1, patienceMs: 100 }
    const engine = quorum(engines([[away], [away], []]), { clock, random, nodeTimeoutMs: 200 })
    const holdfast = createHoldfast({ engine, clock, random })
    const lease = await holdfast.mutex('lock').acquire({ ttlMs: 3_000 })
    const told: string[] = []
    holdfast.on('jeopardy', ({ error }) => told.push(error.code))
    holdfast.on('lost', ({ error }) => told.push(error.reason))
    await clock.advance(2_500)
    expect(lease.held).toBe(true)
    expect(told).toEqual(['HOLDFAST_NO_QUORUM'])
    await clock.advance(2_500)
    expect(lease.held).toBe(false)
    expect(told).toEqual(['HOLDFAST_NO_QUORUM', 'expired'])
    const closing = holdfast.close()
    await clock.advance(10_000)
    await closing
  })

  it('comes back to a node that forgot it, under the same fence', async () => {
    const { process, stores, engines } = world()
    const engine = process()
    const asked = queueEntry('lock')
    const first = await engine.acquire(now(asked))
    await engines()[1]!.release(asked)
    const again = await engine.renew([asked])
    await settled()
    expect(stores[1]!.inspect('lock')?.holders[0]?.identity).toBe(asked.identity)
    expect(again).toMatchObject([{ state: 'held', fence: (first as { fence: number }).fence }])
    expect(await engine.renew([asked])).toMatchObject(again)
    expect(await engine.release(asked)).toBe(true)
    await settled()
    expect(stores.map((store) => store.inspect('lock'))).toEqual([null, null, null])
  })
})

describe('a fence', () => {
  /** The quorum cannot propose: every node draws by its own calendar. */
  const withoutProposal = (engines: Engine[]): Engine[] =>
    engines.map((engine) =>
      faultyEngine(engine, { clock: CLOCK, random: seededRandom(1), plan: [] }),
    )
  const CLOCK = new SimulatedClock()

  it('is written to a majority before it is reported', async () => {
    const { clock, random, engines, stores } = world()
    const engine = quorum(withoutProposal(engines()), { clock, random })
    const asked = queueEntry('lock')
    const standing = await engine.acquire(now(asked))
    expect(standing).toMatchObject({ state: 'held' })
    const { fence } = standing as { fence: number }
    const stored = stores.map((store) => store.inspect('lock')?.holders[0]?.fence)
    expect(stored.filter((each) => each === fence).length).toBeGreaterThanOrEqual(2)
    await engine.release(asked)
    // Without the node whose calendar is ahead, later fences are larger all the same.
    const later = quorum(withoutProposal(engines([[], [], [{ refuse: 1 }]])), { clock, random })
    const next = await later.acquire(now(queueEntry('lock')))
    expect((next as { fence: number }).fence).toBeGreaterThan(fence)
  })

  it('is the same on all nodes from the start where their clocks are known', async () => {
    const { process, stores } = world()
    const standing = await process().acquire(now(queueEntry('lock')))
    const { fence } = standing as { fence: number }
    const stored = stores.map((store) => store.inspect('lock')?.holders[0]?.fence)
    expect(stored).toEqual([fence, fence, fence])
  })
})

describe('a silent node', () => {
  function process(at: number, ttlMs: number) {
    const { clock, engines, random, stores } = world()
    const plan = [{ ...DEAF[0]!, untilMs: 60_000 }]
    const engine = quorum(engines(stores.map((_, node) => (node === at ? plan : []))), {
      clock,
      random,
    })
    const holdfast = createHoldfast({ engine, clock, random, ttlMs })
    const lost: string[] = []
    holdfast.on('lost', ({ lease }) => lost.push(lease.name))
    return { clock, holdfast, lost, stores }
  }

  it('costs no lease, however short, while others wait in the same process', async () => {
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

  it.each([0, 1, 2])('(%i) lets those who wait have the lock one after the other', async (at) => {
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
  })

  it('gets a lease that was waited for once it answers again', async () => {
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
