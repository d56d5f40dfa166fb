import { beforeEach, expect, it } from 'vitest'
import { historyOf } from '../../../test/support/jobs/job-history.ts'
import { JobCluster } from '../../../test/support/jobs/jobs.ts'
import type { SkippedTicks, SkipReason } from '../../core/jobs/history.ts'
import { intervalTicks } from '../timing/ticks.ts'
import { SlotWait } from './slot-wait.ts'
import { Slots } from './slots.ts'

const EVERY_MS = 1000
const START_DEADLINE_MS = 400
const TICK = 5000

let clock: JobCluster['clock']
let slots: Slots
beforeEach(() => {
  const cluster = new JobCluster()
  clock = cluster.clock
  slots = new Slots(cluster.observer.runtime, 1, () => true)
  // Another row holds the only slot from the start.
  slots.request(0, () => {})
})

const until = (time: number) => clock.advance(time - clock.now())
const skip = (reason: SkipReason, to = TICK): SkippedTicks => ({ from: to - EVERY_MS, to, reason })

async function waitFrom(time: number): Promise<SlotWait> {
  await until(time)
  return new SlotWait(slots, intervalTicks(EVERY_MS), time)
}

const findLostTick = (wait: SlotWait, ...skipped: SkippedTicks[]) =>
  wait.findLostTick(historyOf([], { skipped }), START_DEADLINE_MS, clock.now())

it.each([
  ['missed', 5000, 6000, TICK],
  ['missed', 5999, 7000, TICK],
  ['missed', 5000, 5999, undefined],
  ['missed', 6000, 7000, undefined],
  ['late', 5000, 5400, TICK],
  ['late', 5399, 7000, TICK],
  ['late', 5000, 5399, undefined],
  ['late', 5400, 7000, undefined],
] as const)(
  'blames the slots for a %s tick only if it expired during the wait (%i to %i ms)',
  async (reason, from, to, lostTick) => {
    const wait = await waitFrom(from)
    await until(to)
    expect(findLostTick(wait, skip(reason))).toBe(lostTick)
  },
)

it.each(['overlap', 'changed', 'once-per', 'paused'] as const)(
  'ignores a tick that was skipped as %s',
  async (reason) => {
    const wait = await waitFrom(TICK)
    await until(8000)
    expect(findLostTick(wait, skip(reason))).toBeUndefined()
    expect(findLostTick(wait, skip(reason, 7000), skip('missed'))).toBe(TICK)
  },
)

it.each([
  [0, undefined],
  [1000, undefined],
  [1001, TICK],
])(
  'blames the slots only if they were full for most of the wait (%i of 2000 ms)',
  async (fullMs, lostTick) => {
    const wait = await waitFrom(TICK)
    await until(TICK + fullMs)
    slots.release()
    await until(TICK + 2000)
    expect(findLostTick(wait, skip('missed'))).toBe(lostTick)
  },
)

it('does not count the time for which the row itself has held the slot', async () => {
  const wait = await waitFrom(TICK)
  slots.request(TICK, () => wait.onGranted())
  await until(TICK + 100)
  expect(wait.isGranted).toBe(false)
  slots.release()
  await until(TICK + 2000)
  expect(wait.isGranted).toBe(true)
  expect(findLostTick(wait, skip('missed'))).toBeUndefined()
})
