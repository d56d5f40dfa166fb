import { expect, it, vi } from 'vitest'
import { BlockingClock } from '../../test/guarantees/simulation/blocking-clock.ts'
import { blockedTotal, startTimeout } from '../core/timing/timeout.ts'
import { SimulatedClock } from '../testing/time/simulated-clock.ts'
import { withLoopMonitor } from './loop-monitor.ts'

function setup() {
  const simulated = new SimulatedClock()
  const loop = new BlockingClock(simulated)
  return { simulated, loop, clock: withLoopMonitor(loop), action: vi.fn() }
}

it('measures a blocked event loop before any timer fires, and counts it once', async () => {
  const { simulated, loop, clock, action } = setup()
  clock.setTimer(action, 60_000)
  await simulated.advance(5000)
  expect(blockedTotal(clock)).toBe(0)
  loop.block(3000)
  expect(blockedTotal(clock)).toBe(2950)
  await simulated.advance(5000)
  expect(blockedTotal(clock)).toBe(2950)
})

it('stops its probe timer when the last timer ends', async () => {
  const { simulated, clock, action } = setup()
  const fired = clock.setTimer(action, 10)
  const cancelled = clock.setTimer(action, 1000)
  await simulated.advance(20)
  fired.cancel()
  expect(simulated.timers).toBe(2)
  cancelled.cancel()
  expect(simulated.timers).toBe(0)
})

it('extends a timeout by the blocked time', async () => {
  const { simulated, loop, clock, action } = setup()
  startTimeout(clock, action, 1000)
  loop.block(5000)
  await simulated.advance(5900)
  expect(action).not.toHaveBeenCalled()
  await simulated.advance(100)
  expect(action).toHaveBeenCalledOnce()
})

it('reads a reply that arrived during a block at the very end of the timeout', async () => {
  const { simulated, loop, clock, action } = setup()
  const timer = startTimeout(clock, action, 1000)
  await simulated.advance(990)
  loop.block(5000)
  loop.enter(() => timer.cancel())
  await simulated.advance(10_000)
  expect(action).not.toHaveBeenCalled()
})

it('times out in a process that blocks on every turn', async () => {
  const { simulated, loop, clock, action } = setup()
  startTimeout(clock, action, 1000)
  loop.onTask = () => loop.block(200)
  await simulated.advance(30_000)
  expect(action).toHaveBeenCalledOnce()
})
