import { expect, it, vi } from 'vitest'
import { BlockingClock } from '../../test/guarantees/simulation/blocking-clock.ts'
import { blockedTotal, startTimeout } from '../core/timing/timeout.ts'
import { SimulatedClock } from '../testing/time/simulated-clock.ts'
import { withLoopMonitor } from './loop-monitor.ts'

function setup() {
  const world = new SimulatedClock()
  const loop = new BlockingClock(world)
  return { world, loop, clock: withLoopMonitor(loop), action: vi.fn() }
}

it('measures a block before any timer fires, and counts it once', async () => {
  const { world, loop, clock, action } = setup()
  clock.setTimer(action, 60_000)
  await world.advance(5000)
  expect(blockedTotal(clock)).toBe(0)
  loop.block(3000)
  expect(blockedTotal(clock)).toBe(2950)
  await world.advance(5000)
  expect(blockedTotal(clock)).toBe(2950)
})

it('leaves no probe behind the last timer', async () => {
  const { world, clock, action } = setup()
  const fired = clock.setTimer(action, 10)
  const cancelled = clock.setTimer(action, 1000)
  await world.advance(20)
  fired.cancel()
  expect(world.timers).toBe(2)
  cancelled.cancel()
  expect(world.timers).toBe(0)
})

it('extends a timeout by the blocked time', async () => {
  const { world, loop, clock, action } = setup()
  startTimeout(clock, action, 1000)
  loop.block(5000)
  await world.advance(5900)
  expect(action).not.toHaveBeenCalled()
  await world.advance(100)
  expect(action).toHaveBeenCalledOnce()
})

it('reads a reply that arrived during a block at the very end of the timeout', async () => {
  const { world, loop, clock, action } = setup()
  const timer = startTimeout(clock, action, 1000)
  await world.advance(990)
  loop.block(5000)
  loop.enter(() => timer.cancel())
  await world.advance(10_000)
  expect(action).not.toHaveBeenCalled()
})

it('times out in a process that blocks on every turn', async () => {
  const { world, loop, clock, action } = setup()
  startTimeout(clock, action, 1000)
  loop.onTask = () => loop.block(200)
  await world.advance(30_000)
  expect(action).toHaveBeenCalledOnce()
})
