import type { Engine, Finding } from 'holdfast'
import { MemoryStore, memory } from 'holdfast/memory'
import { quorum } from 'holdfast/quorum'
import { queueEntry, SimulatedClock, seededRandom, settled } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { EngineError } from '../../../../src/core/contract/errors.ts'

const QUICK = { ttlMs: 10_000, requestTimeoutMs: 5_000, quick: true } as const
/** The interval at which a node list is recorded again. */
const RECORD_INTERVAL_MS = 15_000

/** Five stores, and quorums over any subset. A store can be replaced by an empty one. */
function setUp() {
  const clock = new SimulatedClock(1_000)
  const random = seededRandom(3)
  const stores = Array.from({ length: 5 }, () => new MemoryStore({ clock }))
  const warnings: Finding[] = []
  const quorumOf = (at: readonly number[], change = (engine: Engine) => engine) => {
    const engines = at.map((each) => change(memory({ clock, store: stores[each]! })))
    const warn = (finding: Finding) => warnings.push(finding)
    return quorum(engines, { clock, random, warn, nodeTimeoutMs: 200 })
  }
  /** Acquires and releases a lock, and waits for pending work to finish. */
  const use = async (engine: Engine) => {
    const request = queueEntry('lock')
    await engine.acquire({ ...request, wait: false })
    await engine.release(request)
    await settled()
  }
  return { clock, stores, warnings, quorumOf, use }
}

/** A proxy that forwards each member to the current target. */
function forwarding(engine: Engine, current: (key: PropertyKey) => object): Engine {
  return new Proxy(engine, {
    get(_, key) {
      const target = current(key)
      const member: unknown = Reflect.get(target, key)
      return typeof member === 'function' ? member.bind(target) : member
    },
  })
}

describe('processes with different node lists', () => {
  it.each([
    ['one node differs', [0, 1, 3]],
    ['one list has two more nodes', [0, 1, 2, 3, 4]],
    ['all but one node differ', [2, 3, 4]],
  ])('get a warning if %s', async (_, list) => {
    const { clock, warnings, quorumOf, use } = setUp()
    const [one, other] = [quorumOf([0, 1, 2]), quorumOf(list)]
    await use(one)
    expect(warnings).toEqual([])
    await clock.advance(10)
    await use(other)
    // A node with a new ID may just have lost its data, so the warning is delayed.
    for (let round = 0; round < 2; round++) {
      await clock.advance(RECORD_INTERVAL_MS)
      for (const each of [one, other]) await use(each)
    }
    expect(warnings.map(({ code, severity }) => `${severity} ${code}`)).toEqual([
      'danger quorum-lists',
      'danger quorum-lists',
    ])
    const expected = { by: expect.stringContaining(`:${process.pid} has a list of`) }
    expect(warnings[1]!.seen).toEqual(expected.by)
    expect(await one.diagnose?.(QUICK)).toMatchObject([{ code: 'quorum-lists' }])
    await clock.advance(RECORD_INTERVAL_MS)
    for (const each of [one, other]) await use(each)
    expect(warnings).toHaveLength(2)
    await other.close()
    await clock.advance(4 * RECORD_INTERVAL_MS)
    await use(one)
    expect(await one.diagnose?.(QUICK)).toEqual([])
    await one.close()
  })

  it('get a warning at first use if every node has an established ID', async () => {
    const { clock, warnings, quorumOf, use } = setUp()
    for (const list of [
      [0, 1, 2],
      [2, 3, 4],
    ]) {
      const engine = quorumOf(list)
      await use(engine)
      await engine.close()
    }
    await clock.advance(4 * RECORD_INTERVAL_MS)
    warnings.length = 0
    const [one, other] = [quorumOf([0, 1, 2]), quorumOf([2, 3, 4])]
    await use(one)
    expect(warnings).toEqual([])
    await use(other)
    expect(warnings).toHaveLength(1)
    expect(warnings[0]!.seen).toContain('without memory 2, memory 3')
    await one.close()
    await other.close()
  })
})

describe('processes with the same node list', () => {
  it('get no warning if only the order differs', async () => {
    const { clock, warnings, quorumOf, use } = setUp()
    const engines = [quorumOf([0, 1, 2]), quorumOf([2, 0, 1])]
    for (let round = 0; round < 4; round++) {
      for (const each of engines) await use(each)
      await clock.advance(RECORD_INTERVAL_MS)
    }
    expect(warnings).toEqual([])
    for (const each of engines) await each.close()
  })

  it('get no warning if a node loses its data at any point', async () => {
    for (let lossMs = 0; lossMs < 2 * RECORD_INTERVAL_MS; lossMs += 2_000) {
      const { clock, stores, warnings, quorumOf, use } = setUp()
      const swap = (engine: Engine): Engine => {
        const at = engines.push(engine) - 1
        return forwarding(engine, () => engines[at]!)
      }
      const engines: Engine[] = []
      const [one, other] = [quorumOf([0, 1, 2], swap), quorumOf([0, 1, 2], swap)]
      let lostMs = 0
      for (let ms = 0; ms <= 6 * RECORD_INTERVAL_MS; ms += 1_000) {
        if (ms >= lossMs && lostMs === 0) {
          lostMs = clock.now()
          stores[1] = new MemoryStore({ clock })
          for (const at of [1, 4]) engines[at] = memory({ clock, store: stores[1] })
        }
        await use(one)
        await use(other)
        const late = quorumOf([2, 1, 0])
        await use(late)
        await late.close()
        await clock.advance(1_000)
      }
      expect(warnings, `lost after ${lossMs} ms`).toEqual([])
      await one.close()
      await other.close()
    }
  })

  it('get no warning while one of them cannot reach a node', async () => {
    const { clock, warnings, quorumOf, use } = setUp()
    const cut = (engine: Engine): Engine => {
      const nth = seen++
      const enlist = engine.enlist!.bind(engine)
      engine.enlist = async (entry) => {
        if (nth === 2 && isUnreachable) throw failure
        return await enlist(entry)
      }
      return engine
    }
    let isUnreachable = true
    let seen = 0
    const failure = new EngineError({
      engine: 'memory',
      operation: 'enlist',
      outcome: 'none',
      transient: true,
      problem: 'away',
    })
    const [one, other] = [quorumOf([0, 1, 2], cut), quorumOf([0, 1, 2])]
    for (let round = 0; round < 8; round++) {
      isUnreachable = round < 4
      await use(one)
      await use(other)
      await clock.advance(RECORD_INTERVAL_MS)
    }
    expect(warnings).toEqual([])
    await one.close()
    await other.close()
  })

  it('get no warning if the nodes do not support node lists', async () => {
    const { warnings, quorumOf, use } = setUp()
    const without = (engine: Engine) =>
      forwarding(engine, (key) => (key === 'enlist' ? {} : engine))
    const [one, other] = [quorumOf([0, 1, 2], without), quorumOf([3, 4, 2], without)]
    await use(one)
    expect(await one.diagnose?.(QUICK)).toEqual([])
    await one.close()
    await other.close()
    expect(warnings).toEqual([])
  })
})
