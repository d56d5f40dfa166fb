import type { CloseOptions, Holdfast, HoldfastOptions } from 'holdfast'
import { describe, expect, it } from 'vitest'
import { BlockingClock } from '../../../test/guarantees/simulation/blocking-clock.ts'
import { CALLBACKS, sharedRig } from '../../../test/support/callbacks.ts'
import { rig, watch } from '../../../test/support/simulation/rig.ts'
import { sleep } from '../contract/clock.ts'

const never = () => new Promise<never>(() => {})

/** Closes during a callback that ignores its signal and has `workMs` left, while a rival polls. */
async function closeDuring(
  kind: string,
  workMs: number,
  closeOptions?: CloseOptions,
  options?: HoldfastOptions,
) {
  const { clock, process, warnings } = sharedRig()
  const { holdfast } = process(options)
  const rival = process().holdfast
  const times: Partial<Record<'aborted' | 'finished' | 'closed' | 'rival', number>> = {}
  let closeAt = 0
  const mark = (event: keyof typeof times) => void (times[event] ??= clock.now() - closeAt)
  const started = resolvers()
  const call = CALLBACKS[kind]!(holdfast, async ({ signal }) => {
    signal.addEventListener('abort', () => mark('aborted'))
    await started.promise
    await sleep(clock, workMs)
    mark('finished')
  })
  const outcome = watch(Promise.resolve(call))
  await clock.advance(1500)
  watch(Promise.resolve(CALLBACKS[kind]!(rival, () => mark('rival'))))
  closeAt = clock.now()
  started.resolve()
  void holdfast.close(closeOptions).then(() => mark('closed'))
  for (let step = 0; step < 150 && times.rival === undefined; step++) {
    await clock.advance(100)
  }
  await clock.advance(workMs)
  return { times, warnings, outcome }
}

function resolvers() {
  let resolve!: () => void
  const promise = new Promise<void>((done) => (resolve = done))
  return { promise, resolve }
}

describe.each(Object.keys(CALLBACKS))('closing during the callback of %s', (kind) => {
  it('aborts at once, and releases when the callback has settled', async () => {
    const { times, warnings } = await closeDuring(kind, 600)
    expect(times).toMatchObject({ aborted: 0, finished: 600, closed: 600 })
    expect(times.rival).toBeGreaterThanOrEqual(600)
    expect(times.rival).toBeLessThan(3000)
    expect(warnings).toEqual([])
  })

  it('leaves the lease to expire if the callback outlasts finishMs', async () => {
    const { times, warnings } = await closeDuring(kind, 5000, { finishMs: 100 })
    expect(times).toMatchObject({ finished: 5000, closed: 1100 })
    expect(times.rival).toBeGreaterThan(8000)
    expect(warnings).toMatchObject([
      { code: 'closed-during-work', endangers: expect.stringContaining('stays held') },
    ])
  })

  it('leaves the lease to expire if the callback outlasts a plain close', async () => {
    const { times, warnings } = await closeDuring(kind, 5000)
    expect(times).toMatchObject({ finished: 5000, closed: 1000 })
    expect(times.rival).toBeGreaterThan(8000)
    expect(warnings).toMatchObject([
      {
        seen: expect.stringMatching(/m"/),
        endangers: expect.stringContaining('stays held'),
        advice: expect.stringContaining(kind === 'schedule' ? 'will be retried' : 'finishMs'),
      },
    ])
  })
})

it.each(['run', 'all', 'once', 'getOrCreate'])(
  'still rejects %s if its callback finishes while close waits',
  async (kind) => {
    const { outcome } = await closeDuring(kind, 600)
    expect(outcome.error).toMatchObject({ code: 'HOLDFAST_CLOSED' })
  },
)

it('releases if the callback settles after finishMs but within the wait', async () => {
  const { times, warnings } = await closeDuring('run', 900, { finishMs: 100 })
  expect(times).toEqual({ aborted: 100, finished: 900, closed: 900, rival: 900 })
  expect(warnings).toEqual([])
})

it('treats finishMs: 0 as a plain close', async () => {
  const { times } = await closeDuring('run', 5000, { finishMs: 0 })
  expect(times).toMatchObject({ closed: 1000, rival: 8500 })
})

it('waits for half of closeTimeoutMs', async () => {
  const { times } = await closeDuring('run', 2900, undefined, { closeTimeoutMs: 6000 })
  expect(times).toMatchObject({ closed: 2900, rival: 2900 })
})

it.each([
  [{ finishMs: 100 }, 60_000, undefined, 'stays held'],
  [{ finishMs: 100 }, 60_001, 1100, 'is released'],
  [undefined, 60_000, undefined, 'stays held'],
  [undefined, 60_001, 1000, 'is released'],
])('after close(%j) with a TTL of %i, the rival starts at %s', async (how, ttlMs, rival, text) => {
  const { times, warnings } = await closeDuring('run', 5000, how, { ttlMs })
  expect(times.rival).toBe(rival)
  expect(warnings).toMatchObject([{ endangers: expect.stringContaining(text) }])
})

it('releases each lock as its own callback settles, and warns once about the others', async () => {
  const { clock, process, warnings, store } = sharedRig()
  const { holdfast, events } = process()
  watch(holdfast.mutex('quick').run(() => sleep(clock, 300)))
  watch(holdfast.mutex('hung').run(never))
  for (const name of ['long', 'longer']) watch(holdfast.mutex(name, { ttlMs: 1e6 }).run(never))
  await clock.advance(1)
  const closed = watch(holdfast.close({ finishMs: 1 }))
  await clock.advance(400)
  expect(events.filter((each) => each.startsWith('released'))).toEqual(['released: quick'])
  await clock.advance(700)
  expect(closed.settled).toBe(true)
  expect(store.size.locks).toBe(1)
  expect(events).not.toContain('released: hung')
  expect(warnings).toMatchObject([{ seen: expect.stringContaining('"long" and 1 more') }])
})

it('reports the lease as not held while it waits, and stops renewing', async () => {
  const { clock, process } = sharedRig()
  const { holdfast } = process({ ttlMs: 300 })
  const held: boolean[] = []
  watch(
    holdfast.mutex('m').run(async (lease) => {
      lease.signal.addEventListener('abort', () => held.push(lease.held))
      await never()
    }),
  )
  await clock.advance(1)
  void holdfast.close()
  await clock.advance(400)
  expect(held).toEqual([false])
  expect(await process().holdfast.inspect('m')).toBeNull()
})

const afterAbort = (signal: AbortSignal) =>
  new Promise((resolve) => signal.addEventListener('abort', resolve))

const WITHOUT_WAIT: Record<string, (holdfast: Holdfast) => Promise<unknown>> = {
  'a lease from acquire': (holdfast) => holdfast.mutex('m').acquire(),
  'a callback that stops at its signal': (holdfast) =>
    holdfast.mutex('m').run(({ signal }) => afterAbort(signal)),
  'a callback that releases its lease': (holdfast) =>
    holdfast.mutex('m').run((lease) =>
      afterAbort(lease.signal)
        .then(() => lease.release())
        .then(never),
    ),
  'a callback that disposes of its leases': (holdfast) =>
    holdfast.all(['m', 'n']).run((lease) =>
      afterAbort(lease.signal)
        .then(() => lease[Symbol.asyncDispose]())
        .then(never),
    ),
}

it.each(Object.entries(WITHOUT_WAIT))('does not wait for %s', async (_, call) => {
  const { clock, process, warnings, store } = sharedRig()
  const { holdfast } = process()
  watch(call(holdfast))
  await clock.advance(1)
  const closed = watch(holdfast.close())
  await clock.advance(0)
  expect([closed.settled, store.size.locks, warnings]).toEqual([true, 0, []])
})

describe('a callback that calls close', () => {
  it('is not waited for, unlike the callbacks of other tasks and instances', async () => {
    const { clock, process, warnings } = sharedRig()
    const { holdfast, events } = process()
    const outer = process().holdfast
    watch(holdfast.mutex('other').run(() => sleep(clock, 500)))
    const closing = () => holdfast.mutex('own').run(() => holdfast.close())
    watch(outer.mutex('outer').run(() => closing().catch(never)))
    await clock.advance(1)
    expect(events.filter((each) => each.startsWith('released'))).toEqual(['released: own'])
    await clock.advance(600)
    expect(warnings).toEqual([])
    void outer.close()
    await clock.advance(1100)
    expect(warnings).toMatchObject([{ seen: expect.stringContaining('"outer"') }])
  })

  it.each([
    ['returns', () => undefined, []],
    ['is still running afterwards', never, [{ code: 'closed-during-work' }]],
  ])('causes a warning only if it is still running: it %s', async (_, rest, expected) => {
    const { clock, process, warnings, store } = sharedRig()
    const { holdfast } = process()
    watch(holdfast.mutex('m').run(() => holdfast.close().then(rest)))
    await clock.advance(1)
    expect([store.size.locks, warnings]).toMatchObject([0, expected])
    expect(clock.timers).toBe(0)
  })

  it.each([
    [true, 1, [{ advice: expect.stringContaining('do not await') }]],
    [false, 0, []],
  ])('gets advice only if it awaits a graceful close: %s', async (awaits, locks, expected) => {
    const { clock, process, warnings, store } = sharedRig()
    const { holdfast } = process()
    const close = () => holdfast.close({ finishMs: 100 })
    watch(holdfast.mutex('m').run(() => (awaits ? close() : void close())))
    await clock.advance(2000)
    expect([store.size.locks, warnings]).toMatchObject([locks, expected])
  })

  it('keeps its lock after a graceful close, which it may not be awaiting', async () => {
    const { clock, process, store } = sharedRig()
    const { holdfast } = process()
    watch(
      holdfast.mutex('m').run(() => {
        void holdfast.close({ finishMs: 100 })
        return never()
      }),
    )
    await clock.advance(2000)
    expect(store.size.locks).toBe(1)
  })
})

it('does not wait on the memory engine, so that tests with fake timers can close it', async () => {
  const { clock, process, store } = rig()
  const { holdfast } = process()
  watch(holdfast.mutex('m').run(never))
  await clock.advance(1)
  await holdfast.close()
  expect(store.size.locks).toBe(0)
})

it('ends within closeTimeoutMs if the engine does not reply to the delayed release', async () => {
  const { clock, process } = sharedRig()
  const { holdfast } = process({ plan: [{ operations: ['release'], delayMs: 60_000 }] })
  watch(holdfast.mutex('m').run(never))
  await clock.advance(1)
  const closed = watch(holdfast.close())
  await clock.advance(2000)
  expect(closed.settled).toBe(true)
})

it.each([1200, 5000])('still releases if the callback blocks for %i ms', async (blockMs) => {
  const { clock: world, process, store, warnings } = sharedRig()
  let blockedMs = 0
  const clock = Object.assign(new BlockingClock(world), { blockedMs: () => blockedMs })
  const { holdfast, events } = process({ clock, ttlMs: 3_600_000 })
  const block = () => {
    clock.block(blockMs)
    blockedMs += blockMs
  }
  watch(holdfast.mutex('m').run(({ signal }) => afterAbort(signal).then(block).then(never)))
  await world.advance(10)
  const closed = watch(holdfast.close({ finishMs: 100 }))
  await world.advance(blockMs + 200)
  expect([closed.settled, store.size.locks]).toEqual([true, 0])
  expect(events).toEqual(['granted: m', 'released: m'])
  expect(warnings).toHaveLength(1)
})
