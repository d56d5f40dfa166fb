import { beforeEach, expect, it } from 'vitest'
import { SimulatedClock } from '../../testing/time/simulated-clock.ts'
import { PolledWaiters } from './polled-waiters.ts'

const first = { name: 'a', identity: 'first' }
const second = { name: 'a', identity: 'second' }
let clock: SimulatedClock
let waiters: PolledWaiters

/** The locks in each statement of the next second. */
async function polls(): Promise<string[]> {
  const rounds: string[] = []
  for (let round = 0; round < 50; round++) {
    rounds.push(waiters.startRound().join())
    await clock.advance(20)
  }
  return rounds.filter((names) => names !== '')
}

beforeEach(async () => {
  clock = new SimulatedClock()
  waiters = new PolledWaiters(clock)
  waiters.add(first, 1, 5)
  waiters.add(second, 2, 6)
  await clock.advance(19_000)
})

it('slows down after 20 s in which renewals report the same position', async () => {
  expect(await polls()).toHaveLength(50)
  waiters.add(first, 1, 5)
  expect(await polls()).toHaveLength(5)
})

it.each([
  ['advances', () => waiters.add(first, 1, 4)],
  ['leaves', () => waiters.delete(second)],
])('speeds up when a waiter %s', async (_, change) => {
  await clock.advance(60_000)
  change()
  expect(await polls()).toHaveLength(50)
})

it('times each lock separately, and checks idle ones in one statement', async () => {
  await clock.advance(1070)
  waiters.add({ name: 'b', identity: 'other' }, 3, 0)
  expect((await polls()).sort()).toEqual([...Array(5).fill('a,b'), ...Array(45).fill('b')])
  await clock.advance(20_000)
  expect(await polls()).toEqual(Array(5).fill('a,b'))
})

it('pauses for 200 ms', async () => {
  waiters.pause()
  expect(await polls()).toHaveLength(40)
})
