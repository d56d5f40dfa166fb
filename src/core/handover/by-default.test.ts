import type { Engine, Holdfast, Lease, MutexOptions } from 'holdfast'
import { memory } from 'holdfast/memory'
import { describe, expect, it, vi } from 'vitest'
import { sharedRig } from '../../../test/support/callbacks.ts'
import { watch } from '../../../test/support/simulation/rig.ts'
import type { Caller } from '../acquire/acquire.ts'
import { sleep } from '../contract/clock.ts'
import { EngineError } from '../contract/errors.ts'

interface Call {
  readonly index: number
  readonly process: number
  readonly calledAt: number
  lease: Lease
  startedAt: number
  endedAt: number
  /** `ok`, or the code of the error. */
  outcome?: string
}

interface Load {
  readonly count?: number
  readonly gapMs?: number
  readonly options?: (index: number) => MutexOptions
  /** Replaces the 8 ms of work, unless it returns `undefined`. */
  readonly work?: (call: Call, holdfast: Holdfast) => Promise<unknown> | undefined
}

/** Three processes whose requests and notifications take `roundTripMs`, and an operator's. */
function fleet(roundTripMs = 6, adapt = (engine: Engine) => engine) {
  const { clock, store, process, warnings } = sharedRig()
  const travel = () => sleep(clock, roundTripMs / 2)
  const processes = [0, 1, 2].map(() => {
    const engine = memory({ clock, store })
    for (const method of ['acquire', 'renew', 'release', 'wait'] as const) {
      const original = engine[method].bind(engine) as (...args: unknown[]) => Promise<unknown>
      const distant = async (...args: unknown[]) => {
        if (method !== 'wait') await travel()
        return await original(...args).finally(travel)
      }
      Object.assign(engine, { [method]: distant })
    }
    return process({ engine: adapt(engine) })
  })
  const [calls, started, settled]: [Call[], Call[], Call[]] = [[], [], []]

  function call(owner: number, { options, work }: Load = {}): Promise<unknown> {
    const each = { index: calls.length, process: owner, calledAt: clock.now() } as Call
    const { holdfast } = processes[owner]!
    calls.push(each)
    const run = async (lease: Lease) => {
      started.push(Object.assign(each, { lease, startedAt: clock.now() }))
      await (work?.(each, holdfast) ?? sleep(clock, 8))
      each.endedAt = clock.now()
    }
    return holdfast
      .mutex('m', options?.(each.index))
      .run(run)
      .then(
        () => 'ok',
        (error) => error.code,
      )
      .then((outcome) => settled.push(Object.assign(each, { outcome })))
  }

  /** By default, more calls arrive than handoffs allow, but fewer than the work does. */
  async function load({ count = 200, gapMs = 10, ...rest }: Load = {}): Promise<void> {
    for (let index = 0; index < count; index++) {
      void call(index % 3, rest)
      await clock.advance(gapMs)
    }
  }

  async function drain(): Promise<void> {
    for (let step = 0; step < 600 && settled.length < calls.length; step++) await clock.advance(100)
    expect(settled).toHaveLength(calls.length)
  }

  const wasPassed = (each: Call) =>
    started[started.indexOf(each) - 1]?.lease.fence === each.lease.fence - 1

  /** Runs the load until a lease has been passed on twice, and lets `act` replace its work. */
  async function inTurn(act: NonNullable<Load['work']>, rest: Load = {}): Promise<Call> {
    let chosen: Call | undefined
    const work: Load['work'] = (each, holdfast) => {
      if (chosen !== undefined || !wasPassed(each) || !wasPassed(started.at(-2)!)) return undefined
      chosen = each
      return act(each, holdfast)
    }
    await load({ gapMs: 5, work, ...rest })
    expect(chosen).toBeDefined()
    return chosen!
  }

  /** The largest time by which a call was younger than one that it overtook. */
  function overtakenMs(of = started): number {
    let [newest, largest] = [0, 0]
    for (const { calledAt } of of) {
      newest = Math.max(newest, calledAt)
      largest = Math.max(largest, newest - calledAt)
    }
    return largest
  }

  const failed = () => calls.filter(({ outcome }) => outcome !== 'ok')
  const longestWaitMs = () => Math.max(...started.map((each) => each.startedAt - each.calledAt))
  const operator = process().holdfast
  const actions = { call, load, drain, inTurn }
  const results = { calls, started, settled, failed, wasPassed, overtakenMs, longestWaitMs }
  return { clock, store, processes, operator, warnings, ...actions, ...results }
}

const ascending = (values: number[]) => [...new Set(values)].sort((a, b) => a - b)

describe('a mutex that is behind', () => {
  it('keeps up, where strict order makes the waits grow', async () => {
    const [strict, busy] = [fleet(), fleet()]
    await strict.load({ count: 600, options: () => ({ handover: false }) })
    await busy.load({ count: 600 })
    await Promise.all([strict.drain(), busy.drain()])
    expect(strict.longestWaitMs()).toBeGreaterThan(2000)
    expect(strict.overtakenMs()).toBe(0)
    expect(busy.longestWaitMs()).toBeLessThan(250)
    expect([busy.failed(), busy.warnings]).toEqual([[], []])
  })

  it.each<[string, (engine: Engine) => Engine]>([
    ['tickets', (engine) => engine],
    ['no tickets', (engine) => Object.assign(engine, { currentTicket: undefined })],
  ])('keeps its guarantees in a long overload, on an engine with %s', async (_, adapt) => {
    const t = fleet(6, adapt)
    await t.load({ count: 1200, gapMs: 2 })
    await t.drain()
    const { started } = t
    expect(t.longestWaitMs()).toBeGreaterThan(5000)
    expect(started.filter(t.wasPassed).length).toBeGreaterThan(900)
    expect(started.slice(1).filter((each, i) => each.startedAt < started[i]!.endedAt)).toEqual([])
    const fences = started.map(({ lease }) => lease.fence)
    expect(fences).toEqual(ascending(fences))
    expect(new Set(started.map(({ lease }) => lease.identity)).size).toBe(1200)
    expect(t.overtakenMs()).toBeLessThanOrEqual(1000)
    for (const owner of [0, 1, 2]) {
      for (const order of [started, t.settled]) {
        const own = order.filter((each) => each.process === owner).map(({ index }) => index)
        expect(own).toEqual(ascending(own))
      }
    }
    expect([t.failed(), t.store.inspect('m')]).toEqual([[], null])
  })

  it('lets no call overtake one that is over a second older', async () => {
    const t = fleet()
    await t.load({ count: 150, gapMs: 5, work: () => sleep(t.clock, 1) })
    void t.call(0, { work: () => sleep(t.clock, 3000) })
    await t.load({ count: 30, gapMs: 100, work: () => sleep(t.clock, 1) })
    await t.drain()
    const late = t.started.filter(({ index }) => index > 150)
    expect(t.overtakenMs(late)).toBeGreaterThan(500)
    expect(t.overtakenMs(late)).toBeLessThanOrEqual(1000)
  })

  it('does not let callers that loop refill a turn', async () => {
    const t = fleet(20)
    const work = () => sleep(t.clock, 1)
    const options = () => ({ timeoutMs: 500 })
    const loop = async (owner: number) => {
      while (t.clock.now() < 4000) await t.call(owner, { work, options })
    }
    for (let caller = 0; caller < 18; caller++) void loop(caller % 3)
    await t.clock.advance(5000)
    expect(t.started.filter(t.wasPassed).length).toBeGreaterThan(200)
    expect(t.failed()).toEqual([])
  })

  it('returns to strict order once it has caught up, and then forgets the lock', async () => {
    const t = fleet()
    await t.load()
    await t.load({ count: 120, gapMs: 50 })
    const before = t.started.length
    for (const owner of [0, 1, 0, 1, 0, 1]) void t.call(owner)
    await t.drain()
    expect(t.started.slice(before).map(({ process }) => process)).toEqual([0, 1, 0, 1, 0, 1])
    await t.clock.advance(10_000)
    expect(t.processes.map(({ holdfast }) => holdfast.runtime.handovers.size)).toEqual([0, 0, 0])
  })

  it('returns to strict order while short queues continue', async () => {
    const t = fleet()
    await t.load()
    const loop = async (owner: number) => {
      while (t.clock.now() < 12_000) await t.call(owner)
    }
    for (const owner of [0, 0, 1, 1]) void loop(owner)
    await t.clock.advance(11_000)
    expect(t.started.filter((each) => each.startedAt > 9000 && t.wasPassed(each))).toEqual([])
  })

  it('reports a timeout as contention, with the holder and the calls ahead', async () => {
    const t = fleet()
    await t.load({ gapMs: 3 })
    const late = watch(t.processes[0]!.holdfast.mutex('m').acquire({ timeoutMs: 50 }))
    await t.clock.advance(60)
    expect(late.error).toMatchObject({ code: 'HOLDFAST_ACQUIRE_TIMEOUT' })
    expect((late.error as { ahead: number }).ahead).toBeGreaterThan(20)
  })

  it('reports the whole wait of a call that got its entry late', async () => {
    const t = fleet()
    await t.load({ count: 900, gapMs: 2 })
    await t.clock.advance(2500)
    const oldest = t.calls.find(({ lease }) => lease === undefined)!
    const { locks } = await t.operator.status()
    const waits = locks[0]!.waiters.map(({ waitedMs }) => waitedMs!)
    expect(Math.max(...waits)).toBeGreaterThan(t.clock.now() - oldest.calledAt - 300)
    expect(locks[0]!.waiting).toBeGreaterThanOrEqual(900 - t.started.length - 3)
  })

  it('looks at no call of another lock', async () => {
    const t = fleet()
    const scans = vi.spyOn(t.processes[0]!.holdfast.runtime.scheduler, 'participants', 'get')
    await t.load({ count: 80 })
    expect(t.started.some(t.wasPassed)).toBe(true)
    expect(scans).not.toHaveBeenCalled()
  })
})

describe('the first call of a process gives up', () => {
  it.each<[string, MutexOptions, number]>([
    ['a slow hold', {}, 1200],
    ['a slow hold, with handover: true', { handover: true }, 1200],
    ['a hold that ends handover', {}, 7000],
  ])('at its timeout, and the lock recovers from %s', async (_, options, slowMs) => {
    const t = fleet(20)
    // Each process makes several calls in one round trip, so its oldest never has that long left.
    await t.load({
      count: (slowMs + 5000) / 2,
      gapMs: 2,
      options: () => ({ ...options, timeoutMs: 1000 }),
      work: ({ index }) => sleep(t.clock, index === 400 ? slowMs : 0.5),
    })
    await t.drain()
    expect(new Set(t.calls.slice(-300).map(({ outcome }) => outcome))).toEqual(new Set(['ok']))
    const errors = new Set(t.failed().map(({ outcome }) => outcome))
    expect([errors, t.store.inspect('m')]).toEqual([new Set(['HOLDFAST_ACQUIRE_TIMEOUT']), null])
    if (!options.handover) expect(t.overtakenMs()).toBeLessThanOrEqual(1000)
  })

  it.each([
    ['takes its entry', 0, 0],
    ['claims before that is removed, if it is over a second younger', 1100, 1],
  ])('and the next call %s', async (_, gapMs, claims) => {
    const t = fleet()
    await t.load({ gapMs: 5, count: 100 })
    await t.drain()
    const { holdfast, engine } = t.processes[0]!
    const holder = await t.operator.mutex('m').acquire()
    const stop = new AbortController()
    const first = watch(holdfast.mutex('m').acquire({ signal: stop.signal }))
    await t.clock.advance(gapMs)
    const next = watch(holdfast.mutex('m').acquire())
    await t.clock.advance(2000)
    const later = watch(t.operator.mutex('m').acquire())
    await t.clock.advance(1)
    const acquire = vi.spyOn(engine, 'acquire')
    await holder.release()
    stop.abort('enough')
    await t.clock.advance(50)
    expect([first.error, next.value?.held, later.settled]).toEqual(['enough', true, false])
    expect(acquire.mock.calls.filter(([{ name }]) => name === 'm')).toHaveLength(claims)
  })

  it('while the server is stalled, and the lock serves again right afterwards', async () => {
    const [stallsAt, endsAt] = [1500, 3500]
    const t = fleet(20, (engine) => {
      for (const method of ['acquire', 'renew', 'release'] as const) {
        const original = engine[method].bind(engine) as (...args: unknown[]) => Promise<unknown>
        const stalling = async (...args: unknown[]) => {
          const now = t.clock.now()
          if (now >= stallsAt && now < endsAt) await sleep(t.clock, endsAt - now)
          return await original(...args)
        }
        Object.assign(engine, { [method]: stalling })
      }
      return engine
    })
    const options = () => ({ timeoutMs: 400 })
    await t.load({ count: 2500, gapMs: 2, options, work: () => sleep(t.clock, 0.5) })
    await t.drain()
    expect(t.failed().filter(({ calledAt }) => calledAt > endsAt + 200)).toEqual([])
  })

  it('twice, which does not end the call that has its entry', async () => {
    const t = fleet()
    const { holdfast } = t.processes[0]!
    const mutex = holdfast.mutex('m', { handover: true })
    const holder = await t.operator.mutex('m').acquire()
    const onCall = vi.spyOn(holdfast.runtime.handovers, 'onCall')
    const [first, next] = [watch(mutex.acquire({ timeoutMs: 50 })), watch(mutex.acquire())]
    await t.clock.advance(60)
    await (onCall.mock.calls[0]![0] as Caller).shutdown()
    await holder.release()
    await t.clock.advance(10)
    expect([first.settled, next.value?.held]).toEqual([true, true])
  })

  it('and a call that holds other locks gets an entry that lists those', async () => {
    const t = fleet()
    const { holdfast } = t.processes[0]!
    const mutex = holdfast.mutex('m', { handover: true })
    await t.operator.mutex('m').acquire()
    watch(holdfast.mutex('a').run(() => mutex.acquire({ timeoutMs: 100 })))
    watch(holdfast.mutex('b').run(() => mutex.acquire()))
    await t.clock.advance(200)
    expect((await t.operator.inspect('m'))?.waiters).toMatchObject([{ holds: [{ name: 'b' }] }])
  })
})

describe('strict order stays', () => {
  it.each<[string, number, Load]>([
    ['while the lock keeps up', 6, { gapMs: 15 }],
    ['on a nearby server', 0.2, { count: 100, gapMs: 1, work: () => Promise.resolve() }],
    ['with handover: false', 6, { options: () => ({ handover: false }) }],
    ['with a label for each call', 6, { options: (index) => ({ label: `${index}` }) }],
    ['with minHoldMs', 6, { options: () => ({ minHoldMs: 1 }) }],
    ['with renew: false', 6, { options: () => ({ renew: false }) }],
    ['with onWaiter', 6, { options: () => ({ onWaiter: () => {} }) }],
    ['if every call reads its identity', 6, { work: ({ lease }) => void lease.identity }],
    ['for one batch', 6, { gapMs: 0 }],
  ])('%s', async (_, roundTripMs, load) => {
    const t = fleet(roundTripMs)
    await t.load(load)
    await t.drain()
    const order = t.started.map(({ index }) => index)
    expect([order, t.failed()]).toEqual([ascending(order), []])
  })

  it('for long work', async () => {
    const t = fleet()
    await t.load({ count: 60, work: () => sleep(t.clock, 30) })
    await t.drain()
    expect(t.overtakenMs()).toBe(0)
  })

  it('for a queue that formed behind one holder', async () => {
    const t = fleet()
    await t.load({ count: 12 })
    void t.call(0, { work: () => sleep(t.clock, 7000) })
    await t.load({ count: 6, gapMs: 900 })
    await t.load({ count: 60 })
    await t.drain()
    expect(t.overtakenMs()).toBe(0)
  })
})

describe('a lease in a turn', () => {
  it('has the identity under which the engine stores it, and then passes nothing on', async () => {
    const t = fleet()
    const seen: unknown[] = []
    const chosen = await t.inTurn(({ lease }) => {
      seen.push(lease.identity, t.store.inspect('m')?.holders[0]?.identity)
    })
    await t.drain()
    expect(seen[0]).toBe(seen[1])
    expect(chosen.lease.identity).toBe(seen[0])
    expect(t.wasPassed(t.started[t.started.indexOf(chosen) + 1]!)).toBe(false)
  })

  it('passes the lock on after a nested call has ended', async () => {
    const t = fleet()
    await t.load({
      gapMs: 5,
      work: ({ index }, holdfast) => holdfast.mutex(`${index}`).tryRun(() => {}),
    })
    await t.drain()
    expect(t.started.filter(t.wasPassed).length).toBeGreaterThan(50)
  })

  it('is found in a deadlock with itself', async () => {
    const t = fleet()
    const chosen = await t.inTurn((_, holdfast) =>
      holdfast.mutex('m').run(() => {}, { onDeadlock: 'reject' }),
    )
    await t.drain()
    expect([t.failed(), chosen.outcome]).toEqual([[chosen], 'HOLDFAST_DEADLOCK'])
  })

  it('leaves all its waiters visible if it hangs', async () => {
    const t = fleet()
    await t.inTurn(() => sleep(t.clock, 60_000))
    await t.clock.advance(6000)
    expect((await t.operator.inspect('m'))?.waiting).toBe(200 - t.started.length)
  })

  it.each<[string, (lease: Lease, engineToken: number) => string | number, number]>([
    ['its token', ({ fence }) => fence, 1],
    ['its identity', ({ identity }) => identity, 1],
    ['the token from inspect', (_, engineToken) => engineToken, 1],
    ['the token of the previous lease', ({ fence }) => fence - 1, 0],
  ])('is force-released elsewhere by %s: %i', async (_, select, count) => {
    const t = fleet()
    const { lease } = await t.inTurn(() => sleep(t.clock, 2000))
    const only = [select(lease, t.store.inspect('m')!.holders[0]!.fence)]
    expect((await t.operator.forceRelease('m', { only })).broken).toHaveLength(count)
    await t.drain()
    expect(t.failed().map((each) => each.lease)).toEqual(count === 1 ? [lease] : [])
  })

  it.each([
    [0, 1],
    [1, 0],
  ])('is force-released at once in its process, by its token less %i: %i', async (less, count) => {
    const t = fleet()
    let broken: readonly unknown[] | undefined
    await t.inTurn(async ({ lease }, holdfast) => {
      ;({ broken } = await holdfast.forceRelease('m', { only: [lease.fence - less] }))
    })
    expect(broken).toHaveLength(count)
  })

  it('never reports success for work that a forced release has overlapped', async () => {
    const t = fleet()
    const work: Load['work'] = ({ index }) => {
      if (index > 60 && index % 23 === 0) void t.operator.forceRelease('m')
    }
    await t.load({ count: 300, gapMs: 5, work })
    await t.drain()
    const overlapped = t.started.filter((a) =>
      t.started.some((b) => b.lease.fence > a.lease.fence && b.startedAt < a.endedAt),
    )
    expect(overlapped.length).toBeGreaterThan(5)
    expect(new Set(overlapped.map(({ outcome }) => outcome))).toEqual(
      new Set(['HOLDFAST_LEASE_LOST']),
    )
    expect(new Set(t.started.map(({ lease }) => lease.fence)).size).toBe(300)
  })

  it('stops passing if a confirmation has no reply, and fails no finished call', async () => {
    const t = fleet()
    const failure = { engine: 'test', operation: 'renew', problem: 'no reply', transient: true }
    const hang: Load['work'] = ({ process }) => {
      vi.spyOn(t.processes[process]!.engine, 'renew').mockImplementationOnce(async () => {
        await sleep(t.clock, 500)
        throw new EngineError({ ...failure, outcome: 'unknown' })
      })
    }
    const chosen = await t.inTurn(hang, { gapMs: 1, count: 400 })
    await t.drain()
    const during = t.started.filter(
      ({ startedAt }) => startedAt > chosen.startedAt + 50 && startedAt < chosen.startedAt + 500,
    )
    expect([during, t.failed()]).toEqual([[], []])
  })

  it('counts as held if the release of its turn overtakes its confirmation', async () => {
    const t = fleet(6, (engine) => {
      const renew = engine.renew.bind(engine)
      engine.renew = async (...args) => await sleep(t.clock, 10).then(() => renew(...args))
      return engine
    })
    await t.load({ gapMs: 5, work: () => sleep(t.clock, 1) })
    await t.drain()
    expect(t.started.filter(t.wasPassed).length).toBeGreaterThan(20)
    expect(t.failed()).toEqual([])
  })

  it('ends with its process, whose waiting calls are rejected', async () => {
    const t = fleet()
    const { process } = await t.inTurn((_, holdfast) => void holdfast.close())
    await t.drain()
    const outcomes = t.failed().map((each) => `${each.process} ${each.outcome}`)
    expect(new Set(outcomes)).toEqual(new Set([`${process} HOLDFAST_CLOSED`]))
    expect(t.store.inspect('m')).toBeNull()
  })
})

it('refuses an option named fair, and names the one for strict order', () => {
  const { holdfast } = sharedRig().process()
  expect(() => holdfast.mutex('m', { fair: true } as never)).toThrow(
    /^Unknown option "fair" for mutex\. .* set handover: false/,
  )
})
