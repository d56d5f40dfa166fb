import type { Mutex, OwnedLock } from 'holdfast'
import { memory } from 'holdfast/memory'
import { quorum } from 'holdfast/quorum'
import { expect, it, vi } from 'vitest'
import { RecoveringServer } from '../../../test/support/simulation/recovering-server.ts'
import { type Rig, rig, watch } from '../../../test/support/simulation/rig.ts'
import { UnsupportedError } from '../contract/errors.ts'

const HOUR = { ttlMs: 3_600_000 }

function setUp() {
  const testRig = rig()
  /** The lock of `owner` in a new process. */
  const as = (owner: string, options?: Parameters<Rig['process']>[0]) =>
    testRig.process(options).holdfast.mutex('m').ownedBy(owner)
  const process = testRig.process()
  const mutex = process.holdfast.mutex('m', { label: 'editing' })
  return { ...testRig, ...process, as, mutex, ann: mutex.ownedBy('ann') }
}

it('survives close, and any process can act for the owner', async () => {
  const { ann, as, clock, holdfast } = setUp()
  const { fence } = await ann.acquire(HOUR)
  expect((await holdfast.inspect('m'))?.holders[0]?.about).toEqual({
    owner: 'ann',
    label: 'editing',
  })
  await holdfast.close()
  await clock.advance(60_000)
  const bob = as('bob')
  expect([await bob.tryAcquire(), await bob.extend(), await bob.release()]).toEqual([
    null,
    null,
    false,
  ])
  await expect(bob.acquire({ timeoutMs: 0 })).rejects.toThrow('held by owner "ann" (editing)')
  for (const method of ['acquire', 'tryAcquire', 'extend'] as const) {
    const ownership = await as('ann')[method]({ ttlMs: 20.5 })
    expect(ownership?.fence).toBe(fence)
    expect(ownership?.remainingMs).toBeGreaterThan(3_000_000)
    await expect(ann[method]()).rejects.toMatchObject({ code: 'HOLDFAST_CLOSED' })
  }
  expect([await as('ann').release(), await as('ann').release()]).toEqual([true, false])
  expect((await bob.acquire()).fence).toBeGreaterThan(fence)
})

it('expires without a lost event, and extend does not revive it', async () => {
  const { ann, clock, mutex, events } = setUp()
  await ann.acquire({ ttlMs: 100 })
  expect(await mutex.tryAcquire()).toBeNull()
  await clock.advance(100)
  expect(await ann.extend()).toBeNull()
  expect(events.join()).not.toContain('lost')
})

it('grants concurrent tryAcquire calls of the same owner', async () => {
  const { as, clock } = setUp()
  const calls = Promise.all([
    as('ann').tryAcquire(),
    as('ann').tryAcquire(),
    as('bob').tryAcquire(),
  ])
  await clock.advance(100)
  const [first, ...others] = await calls
  expect(others).toMatchObject([{ fence: first?.fence }, null])
})

it('serves owners in order, and all waiting calls of an owner together', async () => {
  const { as, clock, mutex } = setUp()
  const held = await mutex.acquire()
  const plan = [{ operations: ['inspect'], refuse: 1, untilMs: 8000 }] as const
  const calls = ['ann', 'bob', 'ann'].map((owner) => watch(as(owner, { plan }).acquire(HOUR)))
  await clock.advance(10_000)
  await held.release()
  await clock.advance(250)
  expect(calls.map(({ value }) => value !== undefined)).toEqual([true, false, true])
  await as('ann').release()
  await clock.advance(0)
  expect(calls[1]?.value).toBeDefined()
})

it('leaves nothing behind after an abort or a timeout', async () => {
  const { ann, clock, mutex, store } = setUp()
  const stop = new AbortController()
  const aborted = watch(ann.acquire({ ...HOUR, signal: stop.signal }))
  stop.abort('stop')
  const held = await mutex.acquire()
  const late = watch(ann.acquire({ ...HOUR, timeoutMs: 100 }))
  await clock.advance(100)
  await held.release()
  expect([aborted, late]).toMatchObject([{ error: 'stop' }, { error: { timeoutMs: 100 } }])
  expect(store.size.locks).toBe(0)
})

it.each([true, false])(
  'keeps the grant of a failed call only if another uses it: %s',
  async (isUsed) => {
    const { ann, as, clock, holdfast } = setUp()
    const failing = watch(as('ann', { plan: [{ operations: ['renew'], refuse: 1 }] }).acquire(HOUR))
    await clock.advance(100)
    if (isUsed) await ann.acquire(HOUR)
    await clock.advance(10_000)
    expect(failing.error).toMatchObject({ code: 'HOLDFAST_ENGINE_FAILED' })
    expect((await holdfast.inspect('m')) !== null).toBe(isUsed)
  },
)

it('continues through an outage that begins after the grant', async () => {
  const { as, clock } = setUp()
  const plan = [{ operations: ['renew'], refuse: 1, untilMs: 90_000 }] as const
  const call = watch(as('ann', { plan }).acquire({ ...HOUR, throughOutages: true }))
  await clock.advance(100_000)
  expect(call.value).toBeDefined()
})

it('leaves the queue if another caller got the lock from its placeholder', async () => {
  const { ann, engine, holdfast, process } = setUp()
  const rival = process().holdfast
  const acquire = engine.acquire.bind(engine)
  vi.spyOn(engine, 'acquire')
    .mockImplementationOnce(acquire)
    .mockImplementationOnce(async (claim) => {
      await rival.forceRelease('m')
      await rival.mutex('m').acquire()
      return await acquire(claim)
    })
  expect(await ann.tryAcquire()).toBeNull()
  expect((await holdfast.inspect('m'))?.waiting).toBe(0)
})

it('never reports a grant that has already expired', async () => {
  const { as, clock } = setUp()
  const plan = [{ operations: ['renew'], delayMs: 100_000 }] as const
  const slow = watch(as('ann', { plan }).acquire({ ttlMs: 20 }))
  await clock.advance(5_000_000)
  expect(String(slow.error)).toContain('raise ttlMs')
  const { ann, engine } = setUp()
  await ann.acquire()
  vi.spyOn(engine, 'renew').mockResolvedValue([{ state: 'held', fence: 1, deadline: 0 }])
  expect(await ann.extend()).toBeNull()
})

it('does not report the lock as lost during a server-wide recovery pause', async () => {
  const { as, clock } = setUp()
  const server = new RecoveringServer(clock)
  server.pause(5000)
  server.pause(60_000, 'm')
  const ann = as('ann', { engine: server.engine() })
  expect(await ann.tryAcquire()).toBeNull()
  const extending = watch(ann.extend())
  await clock.advance(4999)
  expect(extending.settled).toBe(false)
  await clock.advance(1)
  expect(extending.value).toBeNull()
})

it('does not trust a listed holder during a server-wide recovery pause', async () => {
  const { as, clock } = setUp()
  const server = new RecoveringServer(clock)
  const [ann, bob] = ['ann', 'bob'].map((owner) => as(owner, { engine: server.engine() })) as [
    OwnedLock,
    OwnedLock,
  ]
  const { fence } = await ann.acquire({ ttlMs: 2000 })
  server.pause(5000)
  expect(await ann.tryAcquire()).toBeNull()
  const timedOut = watch(ann.acquire({ timeoutMs: 1000 }))
  // The lock would expire during the pause unless the waiting call extended it.
  const calls = [ann.extend({ ttlMs: 2000 }), ann.acquire(), bob.extend(), bob.release()].map(
    (call) => watch<unknown>(call),
  )
  await clock.advance(4999)
  expect(timedOut.error).toMatchObject({ recovery: { scope: 'server' } })
  expect(calls.filter(({ settled }) => settled)).toEqual([])
  await clock.advance(500)
  expect(calls.map(({ value }) => value)).toMatchObject([{ fence }, { fence }, null, false])
})

it('reports a longer recovery pause that applies to its own TTL', async () => {
  const { ann, clock, engine } = setUp()
  const acquire = vi.spyOn(engine, 'acquire')
  const { fence } = await ann.acquire(HOUR)
  expect(acquire.mock.calls[0]?.[0]).toMatchObject({ ttlMs: 10_000, intendedTtlMs: HOUR.ttlMs })
  const recovery = { remainingMs: 50_000, scope: 'server' } as const
  const renew = vi.spyOn(engine, 'renew').mockResolvedValue([{ state: 'absent', recovery }])
  expect(await ann.tryAcquire(HOUR)).toBeNull()
  expect(renew.mock.calls).toMatchObject([[[{ ttlMs: 10_000, intendedTtlMs: HOUR.ttlMs }]]])
  const [timedOut, waiting] = [watch(ann.acquire({ timeoutMs: 1100 })), watch(ann.acquire())]
  await clock.advance(1100)
  expect([timedOut.error, waiting.settled]).toMatchObject([{ recovery }, false])
  renew.mockRestore()
  await clock.advance(250)
  expect(waiting.value?.fence).toBe(fence)
})

it('acquires again if the owner releases while tryAcquire checks for a pause', async () => {
  const { ann, as, engine } = setUp()
  const { fence } = await ann.acquire()
  vi.spyOn(engine, 'inspect').mockImplementationOnce(async () => {
    await as('ann').release()
    return null
  })
  expect((await ann.tryAcquire())?.fence).toBeGreaterThan(fence)
})

it('resolves to null if the engine refuses without naming a holder', async () => {
  const { ann, engine } = setUp()
  vi.spyOn(engine, 'acquire').mockResolvedValueOnce({ state: 'absent' })
  expect(await ann.tryAcquire()).toBeNull()
})

it('keeps waiting if a recovery pause starts between the listing and the extension', async () => {
  const { ann, clock, engine } = setUp()
  const { fence } = await ann.acquire()
  const recovery = { remainingMs: 100, scope: 'server' } as const
  vi.spyOn(engine, 'renew').mockResolvedValueOnce([{ state: 'absent', recovery }])
  const extending = watch(ann.extend())
  await clock.advance(250)
  expect(extending.value).toMatchObject({ fence })
})

it('rejects invalid arguments and a quorum', async () => {
  const { ann, as } = setUp()
  expect(() => as('')).toThrow(RangeError)
  expect(() => as(undefined as never)).toThrow('owner must be a string')
  await expect(ann.extend(60_000 as never)).rejects.toThrow('options must be an object')
  expect(() => as('ann', { engine: quorum([memory(), memory(), memory()]) })).toThrow(
    UnsupportedError,
  )
})

it('rejects another kind of lock, which remains assignable to Mutex', () => {
  const lock: Mutex = setUp().holdfast.readWriteLock('rw').write
  expect(() => lock.ownedBy('ann')).toThrow('ownedBy() needs a mutex')
})

it('identifies a force-released lock to the engine as owned', async () => {
  const { ann, holdfast } = setUp()
  await ann.acquire(HOUR)
  const release = vi.spyOn(holdfast.engine, 'release')
  await holdfast.forceRelease('m')
  expect(release.mock.calls[0]?.[0].about).toBe('{"owner":"ann"}')
})

it("honors the mutex's onDeadlock while it waits", async () => {
  const { holdfast, clock } = setUp()
  const mutex = holdfast.mutex('m', { onDeadlock: 'reject' })
  const call = watch(mutex.run(() => mutex.ownedBy('ann').acquire()))
  await clock.advance(10_000)
  expect(call).toMatchObject({ error: { code: 'HOLDFAST_DEADLOCK' } })
})
