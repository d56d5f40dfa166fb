import { beforeEach, describe, expect, it, vi } from 'vitest'
import { Tenants } from '../../../test/support/jobs/tenants.ts'
import { CONTROLS_NAME, readControlsSnapshot } from '../../core/jobs/controls.ts'
import { type FamilyState, familyOf, writeFamily } from '../../core/jobs/family-state.ts'
import { Mutex } from '../../core/locks/mutex.ts'
import { DEFAULT_LEASE } from '../../core/options/options.ts'
import { FamilyControls } from './family-controls.ts'

/** The engine's time. It does not advance during a test. */
const NOW = 1_000_000

const deferred = (revision: number) => ({ revision, deferredAt: revision })
const resumed = (revision: number) => ({ revision })
const failure = (confirmedAt: number) => ({ since: 0, confirmedAt, error: 'x', host: 'b', pid: 2 })

let s: ReturnType<typeof setUp>
beforeEach(() => {
  s = setUp()
})

function setUp() {
  const t = new Tenants()
  t.offsetMs = NOW
  const { runtime } = t.observer
  const mutex = new Mutex(runtime, CONTROLS_NAME, DEFAULT_LEASE)
  const otherMutex = new Mutex(runtime, CONTROLS_NAME, DEFAULT_LEASE)
  const host = { onResumed: vi.fn(), onRetried: vi.fn(() => true) }
  const stopped = new AbortController()
  const controls = new FamilyControls(mutex, 'r', stopped.signal, host)
  const read = () => readControlsSnapshot(runtime)
  const settle = () => t.clock.advance(0)
  /** Replaces the family's state, as another process or a failover would. */
  const store = (state: FamilyState) =>
    t.finish(
      otherMutex.run((lease) =>
        writeFamily(runtime, lease, { shared: new Map(), nowMs: NOW }, ['r', state]),
      ),
    )
  const receive = async (state: FamilyState) => {
    await store(state)
    controls.receive(await read())
    await settle()
  }
  const stored = async () => familyOf((await read()).shared, 'r')
  const locking = vi.spyOn(mutex, 'run')
  return { controls, host, stopped, locking, read, settle, store, receive, stored }
}

describe('a deferral', () => {
  it.each([
    ['has never been deferred', {}, false, undefined],
    ['is deferred', { deferral: deferred(5) }, true, NOW],
    ['has been resumed', { deferral: resumed(5) }, false, 5],
    ['was resumed before the clock was set back', { deferral: resumed(NOW + 5) }, false, NOW],
  ])('is reported for a family that %s', async (_, state, isDeferred, until) => {
    await s.receive(state)
    expect(s.controls.isDeferred).toBe(isDeferred)
    expect(s.controls.deferredUntil(NOW)).toBe(until)
    expect(s.locking).not.toHaveBeenCalled()
  })

  it.each([
    ['a deferral and a resumption', [deferred(1), resumed(2), resumed(2)], 1],
    ['two deferrals', [deferred(1), deferred(2)], 0],
    ['a resumption alone', [resumed(1)], 0],
    ['a deferral and an older resumption', [deferred(2), resumed(1)], 0],
  ])('wakes the waiting rows only when it ends: %s', async (_, deferrals, count) => {
    for (const deferral of deferrals) await s.receive({ deferral })
    expect(s.host.onResumed).toHaveBeenCalledTimes(count)
  })

  it.each([
    ['a deferral', deferred(2), {}],
    ['a deferral over an older resumption', deferred(2), { deferral: resumed(1) }],
    ['a resumption over an older deferral', resumed(2), { deferral: deferred(1) }],
    ["a resumption that is ahead of the engine's clock", resumed(NOW + 1), {}],
  ])('is restored after data loss: %s', async (_, deferral, afterLoss) => {
    await s.receive({ deferral })
    await s.receive(afterLoss)
    expect(await s.stored()).toEqual({ deferral })
  })

  it.each([2, NOW])('needs no write if its past resumption is lost (at %i)', async (revision) => {
    await s.receive({ deferral: resumed(revision) })
    await s.receive({})
    expect(s.locking).not.toHaveBeenCalled()
  })

  it('is restored with one write, however many reads show the loss', async () => {
    await s.receive({ deferral: deferred(2) })
    await s.store({})
    const snapshot = await s.read()
    s.controls.receive(snapshot)
    s.controls.receive(snapshot)
    await s.settle()
    expect(s.locking).toHaveBeenCalledTimes(1)
  })

  it('is not restored over a resumption that was stored after the read', async () => {
    await s.receive({ deferral: deferred(2) })
    await s.store({ deferral: resumed(3) })
    s.controls.receive({ shared: new Map(), nowMs: NOW })
    await s.settle()
    await expect(s.locking.mock.results[0]?.value).resolves.toBeUndefined()
    expect(await s.stored()).toEqual({ deferral: resumed(3) })
  })

  it('is not restored by a family that has stopped', async () => {
    await s.receive({ deferral: deferred(2) })
    s.stopped.abort()
    await s.receive({})
    expect(await s.stored()).toEqual({})
  })
})

describe('a rerun', () => {
  it.each([
    ['none', [{}], 0],
    ['one that is read twice', [{ retriedAt: 1 }, { retriedAt: 1 }], 1],
    ['two', [{ retriedAt: 1 }, { retriedAt: 2 }], 2],
    ['one whose entry is then lost', [{ retriedAt: 1 }, {}], 1],
  ])('wakes the rows once: %s', async (_, states, count) => {
    for (const state of states) await s.receive(state)
    expect(s.host.onRetried).toHaveBeenCalledTimes(count)
  })

  it('wakes the rows after the next read if it was too early', async () => {
    s.host.onRetried.mockReturnValueOnce(false)
    for (let read = 0; read < 3; read++) await s.receive({ retriedAt: 1 })
    expect(s.host.onRetried).toHaveBeenCalledTimes(2)
  })
})

describe('a failure of list', () => {
  it.each([
    [29_999, undefined],
    [30_000, NOW],
  ])('is stored once it has lasted for 30 s (%i ms)', async (ageMs, confirmedAt) => {
    s.controls.onListFailure(NOW - ageMs, new Error('denied'))
    await s.receive({})
    expect((await s.stored()).listFailure?.confirmedAt).toBe(confirmedAt)
  })

  it.each([
    [59_999, NOW - 59_999],
    [60_000, NOW],
    [-60_000, NOW],
  ])('is stored again after a minute (%i ms)', async (ageMs, confirmedAt) => {
    s.controls.onListFailure(0, new Error('denied'))
    await s.receive({ listFailure: failure(NOW - ageMs) })
    expect((await s.stored()).listFailure?.confirmedAt).toBe(confirmedAt)
  })

  it('is removed by its own process as soon as a list succeeds', async () => {
    s.controls.onListFailure(0, new Error('denied'))
    await s.receive({})
    expect(await s.stored()).toHaveProperty('listFailure')
    s.controls.receive(await s.read())
    s.controls.onListed(NOW)
    await s.settle()
    expect(await s.stored()).toEqual({})
  })

  it.each([
    [NOW - 1, {}],
    [NOW, { listFailure: failure(NOW) }],
  ])('is removed by another process only if it predates its recovery (%i)', async (at, state) => {
    s.controls.onListed(NOW)
    await s.receive({ listFailure: failure(at) })
    expect(await s.stored()).toEqual(state)
  })

  it('is left alone by a process whose first list has not ended', async () => {
    s.controls.receive(await s.read())
    await s.store({ listFailure: failure(NOW) })
    s.controls.receive({ ...(await s.read()), nowMs: 2 * NOW })
    expect(s.locking).not.toHaveBeenCalled()
  })
})
