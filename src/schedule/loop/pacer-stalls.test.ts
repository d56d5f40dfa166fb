import { beforeEach, describe, expect, it, vi } from 'vitest'
import { JobCluster } from '../../../test/support/jobs/jobs.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import type { SimulatedClock } from '../../testing/time/simulated-clock.ts'
import { ControlsWatcher } from '../claiming/controls-watcher.ts'
import { Pacer } from './pacer.ts'

const MAX_STEPS = 96

let clock: SimulatedClock
let runtime: Runtime
let controls: ControlsWatcher
let pacer: Pacer
/** The function that ends each step that has started. */
let ends: (() => void)[]

beforeEach(async () => {
  const cluster = new JobCluster()
  clock = cluster.clock
  runtime = cluster.observer.runtime
  controls = new ControlsWatcher(runtime)
  pacer = new Pacer(runtime, controls)
  ends = []
  await clock.advance(3_600_000)
})

function queueSteps(count: number): void {
  for (let i = 0; i < count; i++) void pacer.turn(true).then((end) => ends.push(end))
}

async function startedAfter(ms: number): Promise<number> {
  await clock.advance(ms)
  return ends.length
}

async function read(ms: number, endStep?: () => void): Promise<void> {
  const sentAt = clock.now()
  await clock.advance(ms)
  pacer.measure(sentAt, endStep)
}

describe('a slow read', () => {
  it.each([
    [330, 0],
    [331, 1],
  ])('of %i ms, overtaken by one of 10 ms, ends its step %i times', async (ms, count) => {
    const endStep = vi.fn()
    await read(10)
    pacer.measure(clock.now() - ms, endStep)
    expect(endStep).toHaveBeenCalledTimes(count)
  })

  it('keeps its step if no faster read was sent after it', async () => {
    const endStep = vi.fn()
    const sentAt = clock.now()
    await read(10)
    await clock.advance(2000)
    pacer.measure(sentAt, endStep)
    expect(endStep).not.toHaveBeenCalled()
  })

  it('does not lengthen the wait for stalled steps if it was overtaken', async () => {
    await read(0)
    pacer.measure(clock.now() - 5000)
    queueSteps(200)
    expect(await startedAfter(1000)).toBe(2 * MAX_STEPS)
  })

  it('is not mistaken for a distant server in a process that has run for an hour', async () => {
    for (const ms of [10, 10, 500]) await read(ms)
    queueSteps(200)
    expect(await startedAfter(0)).toBe(MAX_STEPS + 2)
  })
})

describe('the wait for stalled steps', () => {
  beforeEach(() => read(0))

  it('is not extended by the end of a step that no longer counts', async () => {
    queueSteps(300)
    expect(await startedAfter(1600)).toBe(2 * MAX_STEPS)
    ends[0]?.()
    expect(await startedAfter(400)).toBe(3 * MAX_STEPS)
  })

  it('restarts when a step ends, even if a lower limit leaves no room', async () => {
    controls.entries = 5
    queueSteps(300)
    const started = await startedAfter(600)
    controls.entries = 0
    ends[0]?.()
    expect(await startedAfter(999)).toBe(started)
    expect(await startedAfter(1)).toBe(started + MAX_STEPS)
  })
})

it('keeps the process alive until a step that has room starts', () => {
  const setTimer = vi.spyOn(runtime.clock, 'setTimer')
  queueSteps(1)
  expect(setTimer).toHaveBeenCalledWith(expect.any(Function), 0, true)
})
