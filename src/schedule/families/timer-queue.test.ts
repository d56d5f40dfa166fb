import { beforeEach, expect, it, onTestFinished, vi } from 'vitest'
import { JobCluster } from '../../../test/support/jobs/jobs.ts'
import { DAY } from '../../../test/support/jobs/tenants.ts'
import { programClock } from '../../system/clock.ts'
import { TimerQueue } from './timer-queue.ts'

let clock: JobCluster['clock']
let queue: TimerQueue
let fired: string[]
beforeEach(() => {
  clock = new JobCluster().clock
  queue = new TimerQueue(clock)
  fired = []
})

const set = (name: string, delayMs: number) =>
  queue.setTimer(() => fired.push(`${name}@${clock.now()}`), delayMs)

it('fires each timer at its time, and those of one time in order', async () => {
  for (const [name, delayMs] of Object.entries({ a: 300, b: 100, c: 100, d: -5 }))
    set(name, delayMs)
  await clock.advance(1000)
  expect(fired).toEqual(['d@0', 'b@100', 'c@100', 'a@300'])
})

it('fires the next timer on time if the first is cancelled', async () => {
  set('b', 200)
  set('a', 100).cancel()
  await clock.advance(1000)
  expect(fired).toEqual(['b@200'])
})

it('ignores the cancellation of a timer that has fired', async () => {
  const first = set('a', 100)
  set('b', 200)
  await clock.advance(100)
  first.cancel()
  await clock.advance(100)
  expect(fired).toEqual(['a@100', 'b@200'])
})

it('keeps the process alive with one timer of the clock, until the last is cancelled', () => {
  const cancel = vi.fn()
  const setTimer = vi.spyOn(clock, 'setTimer').mockReturnValue({ cancel })
  const timers = Array.from({ length: 100 }, (_, index) => set('a', 1000 + index))
  for (const timer of timers.slice(0, -1)) timer.cancel()
  expect(setTimer).toHaveBeenCalledExactlyOnceWith(expect.any(Function), 1000, true)
  expect(cancel).not.toHaveBeenCalled()
  timers.at(-1)?.cancel()
  expect(cancel).toHaveBeenCalledOnce()
})

it('leaves no timer of the clock once the last timer has fired', async () => {
  set('a', 100)
  await clock.advance(100)
  expect(clock.timers).toBe(0)
})

it('leaves no timer of the clock once a timer and an earlier one are cancelled', () => {
  for (const timer of [set('b', 200), set('a', 100)]) timer.cancel()
  expect(clock.timers).toBe(0)
})

it("fires a timer even if rounding makes the clock's timer slightly early", async () => {
  const setTimer = clock.setTimer.bind(clock)
  vi.spyOn(clock, 'setTimer').mockImplementationOnce((action, ms) => setTimer(action, ms - 0.25))
  set('a', 100)
  await clock.advance(100)
  expect(fired).toEqual(['a@99.75'])
})

it('keeps the process alive without waking up each minute on an in-process clock', () => {
  Object.assign(clock, { isInProcess: true })
  const setTimer = vi.spyOn(clock, 'setTimer')
  set('a', DAY)
  expect(setTimer).toHaveBeenCalledExactlyOnceWith(expect.any(Function), DAY, true)
})

it('notices within a second that the machine was suspended, however far its timers were', () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const timers = new TimerQueue(programClock)
  const [daily, immediate] = [vi.fn(), vi.fn()]
  timers.setTimer(daily, DAY)
  vi.setSystemTime(Date.now() + DAY)
  timers.setTimer(immediate, 0)
  vi.advanceTimersByTime(1000)
  expect(daily).toHaveBeenCalledOnce()
  expect(immediate).toHaveBeenCalledOnce()
})
