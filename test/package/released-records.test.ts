// @module-tag releases
/** The checks for damage must change nothing that a release writes, or a tick could run twice. */
import type * as Core from 'holdfast'
import type * as Kit from 'holdfast/engine'
import type * as Memory from 'holdfast/memory'
import type * as Schedule from 'holdfast/schedule'
import { expect, onTestFinished, vi } from 'vitest'
import { usableControls, usableHistory } from '../../src/core/jobs/stored-fields.ts'
import { decodeResult } from '../../src/core/once/result.ts'
import { ReplayedLock } from '../../src/engines/kit/replayed-lock.ts'
import { SimulatedClock } from '../../src/testing/time/simulated-clock.ts'
import { ArrayServer } from '../engines/kit/array-store.ts'
import { loadRelease } from '../support/package/release.ts'
import { releasesFrom } from '../support/package/releases.ts'
import { itRepeats } from '../support/repeats.ts'
import type { WithOncePer } from './released/once-per.ts'

type Build = typeof Core & typeof Schedule & typeof Kit & typeof Memory & WithOncePer

const EVERY_MS = 10_000

/** Uses each feature of the release that stores something. */
async function exercise(old: Build, holdfast: Core.Holdfast, clock: SimulatedClock): Promise<void> {
  async function step(call: unknown): Promise<void> {
    await Promise.all([call, clock.advance(2.5 * EVERY_MS)])
  }
  const sleep = (ms: number) => new Promise<void>((resolve) => clock.setTimer(resolve, ms))
  const options = { everyMs: EVERY_MS, onError() {} }
  const fail = (): never => {
    throw new AggregateError([new Error('one')], 'failed', { cause: new Error('why') })
  }
  let rows = ['kept', 'removed'].map((id) => ({ id, everyMs: EVERY_MS }))
  let list = () => rows
  const edited = old.schedule(holdfast, 'edited', options, () => {})
  const handles = [
    old.schedule(holdfast, 'failing', { ...options, retries: 2 }, fail),
    old.schedule(holdfast, 'slow', options, () => sleep(2.2 * EVERY_MS)),
    old.schedule(holdfast, 'cron', { cron: '*/10 * * * * *', timezone: 'Asia/Tokyo' }, () => {}),
    old.scheduleEach?.(holdfast, 'rows', { list: () => list(), onError() {} }, () => {}),
  ]
  await step(old.oncePer(holdfast.mutex('period'), EVERY_MS, () => {}))
  await step(old.runTick?.(holdfast, 'called', { everyMs: EVERY_MS }, () => {}))
  for (const value of [undefined, null, { a: 1 }])
    await step(holdfast.once(`result ${JSON.stringify(value)}`, () => value))
  for (const lock of [holdfast.mutex('busy'), holdfast.semaphore('permits', { capacity: 2 })]) {
    const hold = () => lock.run(() => sleep(500), { minHoldMs: 600 })
    await step(Promise.all(Array.from({ length: 20 }, hold)))
  }
  await holdfast.mutex('forced').acquire({ renew: false, lockDelayMs: 1000 })
  await step(holdfast.forceRelease('forced'))
  await step(edited.stop())
  handles.push(old.schedule(holdfast, 'edited', { everyMs: 2 * EVERY_MS }, () => {}))
  for (const control of ['pauseJob', 'runJob', 'cancelPendingRuns', 'resumeJob'] as const)
    await step(holdfast[control]?.('failing'))
  for (const control of ['deferFamily', 'resumeFamily'] as const)
    await step(holdfast[control]?.('rows'))
  rows = [{ id: 'kept', everyMs: 2 * EVERY_MS }]
  await clock.advance(200_000)
  list = fail
  await clock.advance(300_000)
  await step(Promise.all(handles.map((handle) => handle?.stop())))
  await step(holdfast.close())
}

const VERSIONS = releasesFrom('0.1.0').reverse()

itRepeats(VERSIONS, 'nothing that version %s stores counts as damaged', async (version) => {
  const hasKit = version !== '0.1.0'
  const modules = ['index.ts', 'schedule/index.ts', `engines/${hasKit ? 'kit' : 'memory'}/index.ts`]
  const old = await loadRelease<Build>(version, modules)
  const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
  onTestFinished(() => warn.mockRestore())
  const clock = new SimulatedClock()
  const server = new ArrayServer(clock)
  const store = server.client()
  const appends = vi.spyOn(store, 'append')
  const engine = hasKit
    ? old.createEngine(store, { clock })
    : old.memory({ clock, store: new old.MemoryStore({ clock, nowMicros: () => server.timeUs }) })
  const writes = vi.spyOn(engine.records!, 'write')
  await exercise(old, old.createHoldfast({ engine, clock }), clock)

  expect(writes.mock.calls.length).toBeGreaterThan(100)
  for (const [{ name }, { kind, value }] of writes.mock.calls) {
    const [stored, copy] = [JSON.parse(value), JSON.parse(value)]
    if (kind === 'result') expect(decodeResult(name, value, undefined)).toEqual(stored.value)
    else if ('jobs' in stored) expect(usableControls(copy.jobs)).toEqual(stored.jobs)
    else expect(usableHistory(copy)).toEqual(stored)
  }
  expect(server.calls.compact > 0).toBe(hasKit)
  for (const { value } of appends.mock.settledResults)
    expect(() => new ReplayedLock('name', value)).not.toThrow()
})
