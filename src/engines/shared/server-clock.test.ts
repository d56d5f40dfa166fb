import { expect, it } from 'vitest'
import { SimulatedClock } from '../../testing/time/simulated-clock.ts'
import { ServerClock, ServerClocks } from './server-clock.ts'

it("estimates the server's time from its last reply", async () => {
  const clock = new SimulatedClock(100)
  const time = new ServerClock(clock)
  expect(time.known).toBe(false)
  expect(time.serverMs(50, clock.now())).toBe(Number.MAX_SAFE_INTEGER)
  await clock.advance(10)
  // Sent at 100 and received at 110, so the server read its clock in between.
  time.record(100, 7_000_500)
  expect(time.known).toBe(true)
  expect(time.serverMs(50, clock.now())).toBe(7051)
  time.record(105, 9_000_000)
  expect(time.serverMs(50, clock.now())).toBe(9050)
})

it('keeps the first reading of a reply that a batch shares', async () => {
  const clock = new SimulatedClock(100)
  const time = new ServerClock(clock)
  time.record(90, 7_000_000)
  await clock.advance(10)
  time.record(90, 7_000_000)
  expect(time.serverMs(0, clock.now())).toBe(7010)
})

it('discards the estimate of a removed server, and uses the remaining ones', () => {
  const times = new ServerClocks(new SimulatedClock(100))
  times.of('a').record(100, 9_000_000)
  times.of('b').record(100, 7_000_000)
  expect(times.latestUs).toBe(9_000_000)
  times.forget('a')
  expect(times.of('a').known).toBe(false)
  expect(times.latestUs).toBe(7_000_000)
  times.forget('b')
  expect(times.latestUs).toBeUndefined()
})

it('keeps the tightest upper bound until its sample is too old', () => {
  const time = new ServerClock(new SimulatedClock())
  time.refine(0, 5_020_000, 1000)
  expect(time.latestUsAt(2000)).toBe(7_020_000)
  time.refine(100, 5_101_000, 1000)
  expect(time.latestUsAt(2000)).toBe(7_001_000)
  time.refine(1099, 6_999_000, 1000)
  expect(time.latestUsAt(2000)).toBe(7_001_000)
  time.refine(1100, 7_000_000, 1000)
  expect(time.latestUsAt(2000)).toBe(7_900_000)
})
