import { expect, it } from 'vitest'
import { PoolDelay } from './pool-delay.ts'

it('adds nothing while replies arrive in time', () => {
  const delay = new PoolDelay()
  delay.record(0, 1000, 1000)
  expect(delay.estimateMs(1000)).toBe(0)
})

it('follows a late reply and decays with prompt ones', () => {
  const delay = new PoolDelay()
  delay.record(0, 1400, 1000)
  expect(delay.estimateMs(1400)).toBe(1400)
  delay.record(1400, 1401, 1000)
  expect(delay.estimateMs(1401)).toBe(700)
})

it('is bounded and expires, so that an outage is still reported', () => {
  const delay = new PoolDelay()
  delay.record(0, 60_000, 1000)
  expect(delay.estimateMs(74_999)).toBe(10_000)
  expect(delay.estimateMs(75_000)).toBe(0)
})

it('does not decay while replies are only just in time', () => {
  const delay = new PoolDelay()
  delay.record(0, 1100, 1000)
  for (let replies = 0; replies < 4; replies++) delay.record(1100, 2000, 1000)
  expect(delay.estimateMs(2000)).toBe(900)
  expect(delay.estimateMs(16_100)).toBe(0)
})
