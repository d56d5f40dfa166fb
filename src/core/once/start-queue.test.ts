import { getEventListeners } from 'node:events'
import { memory } from 'holdfast/memory'
import { expect, it, vi } from 'vitest'
import { type Outcome, rig, watch } from '../../../test/support/simulation/rig.ts'
import { resolveOptions } from '../../connect/options.ts'
import { sleep } from '../contract/clock.ts'
import { Holdfast } from '../holdfast.ts'

/** However full this heap is, 1,024 calls start at once, and 341 more may wait. */
const LIMIT = 16 * 2 ** 20
const OVERLOADED = { code: 'HOLDFAST_OVERLOADED' }
const CLOSED = { code: 'HOLDFAST_CLOSED' }

const hang = () => new Promise<never>(() => {})
const batch = (length: number, call: (index: number) => Promise<unknown>) =>
  Array.from({ length }, (_, index) => watch(call(index)))
const completed = (calls: Outcome<unknown>[]) => calls.filter(({ value }) => value === 1).length

function setUp() {
  const { clock, store } = rig()
  const engine = memory({ clock, store })
  const heap = { share: 0.9, limit: () => LIMIT, used: () => heap.share * LIMIT }
  const holdfast = new Holdfast({ ...resolveOptions({}, engine), engine, clock, heap })
  const fill = (work: () => unknown = hang) => batch(1100, () => holdfast.once('busy', work))
  return { clock, engine, heap, holdfast, fill }
}

it('starts what fits, lets a third as many wait in order, and refuses the rest at once', async () => {
  const { clock, holdfast } = setUp()
  const started: number[] = []
  const calls = batch(1400, (index) =>
    holdfast.once(`k${index}`, () => {
      started.push(index)
      return sleep(clock, 1000).then(() => 1)
    }),
  )
  await clock.advance(0)
  expect(started).toHaveLength(1024)
  expect(calls.slice(1365)).toMatchObject(Array(35).fill({ error: OVERLOADED }))
  await clock.advance(999)
  expect(started).toHaveLength(1024)
  await clock.advance(1200)
  expect(completed(calls)).toBe(1365)
  expect(started).toEqual([...Array(1365).keys()])
})

it('starts calls on free keys at once if only the queued calls fill the heap', async () => {
  const { clock, heap, holdfast, fill } = setUp()
  fill()
  heap.share = 0.733
  await clock.advance(500)
  const calls = [undefined, 0, 2000].map((timeoutMs) =>
    watch(holdfast.once(`free ${timeoutMs}`, () => 1, { timeoutMs })),
  )
  calls.push(watch(holdfast.mutex('free').run(() => 1)))
  await clock.advance(0)
  expect(completed(calls)).toBe(4)
})

it('completes a batch that barely fits, even if its work outlasts timeoutMs', async () => {
  const { clock, heap, holdfast } = setUp()
  heap.share = 0.5
  const work = () => sleep(clock, 3000).then(() => 1)
  const calls = batch(1100, (index) => holdfast.once(`k${index}`, work, { timeoutMs: 2500 }))
  heap.share = 0.9
  await clock.advance(3000)
  expect(completed(calls)).toBe(1100)
})

it('fails a flood in two rounds during an outage', async () => {
  const { clock, engine, holdfast } = setUp()
  vi.spyOn(engine.records as NonNullable<typeof engine.records>, 'read').mockImplementation(() =>
    sleep(clock, 1000).then(() => Promise.reject(new Error('unreachable'))),
  )
  const calls = batch(3000, () => holdfast.once('k', hang))
  await clock.advance(2200)
  expect(calls.filter(({ error }) => error !== undefined)).toHaveLength(3000)
})

it('starts queued calls when the heap has room to spare', async () => {
  const { clock, heap, holdfast, fill } = setUp()
  fill()
  const call = watch(holdfast.once('free', () => 1))
  heap.share = 0.7
  await clock.advance(1000)
  expect(call.settled).toBe(false)
  heap.share = 0.5
  await clock.advance(100)
  expect(call.value).toBe(1)
})

it('starts a queued call for each earlier call that ends, whatever later calls do', async () => {
  const { clock, heap, holdfast, fill } = setUp()
  watch(holdfast.once('early', () => sleep(clock, 950)))
  batch(1023, () => holdfast.once('busy', hang))
  const work = vi.fn(hang)
  batch(2, (index) => holdfast.once(`queued ${index}`, work))
  heap.share = 0.7
  fill()
  watch(holdfast.once('later', () => 1))
  await clock.advance(900)
  expect(work).not.toHaveBeenCalled()
  await clock.advance(900)
  expect(work).toHaveBeenCalledOnce()
})

it('queues at most 32 calls per MB', async () => {
  const { clock, heap, holdfast, fill } = setUp()
  heap.share = 0.5
  batch(1600, () => holdfast.once('busy', hang))
  heap.share = 0.9
  const calls = fill()
  await clock.advance(0)
  expect(calls.filter(({ settled }) => !settled)).toHaveLength(512)
})

it('never queues a call with timeoutMs: 0', async () => {
  const { holdfast, fill } = setUp()
  fill()
  await expect(holdfast.once('free', hang, { timeoutMs: 0 })).rejects.toMatchObject(OVERLOADED)
})

it('ends a wait at its signal, its timeout or close', async () => {
  const { clock, holdfast, fill } = setUp()
  fill()
  const controller = new AbortController()
  const { signal } = new AbortController()
  const calls = [{ signal: controller.signal }, { timeoutMs: 500 }, { signal }].map((options) =>
    watch(holdfast.once('free', () => 1, options)),
  )
  controller.abort('left')
  await clock.advance(0)
  expect(calls).toMatchObject([{ error: 'left' }, { settled: false }, { settled: false }])
  await clock.advance(500)
  expect(String(calls[1]?.error)).toMatch(/^OverloadError: .*timeoutMs \(500 ms\)/)
  const closing = watch(holdfast.close())
  await clock.advance(0)
  expect(calls[2]?.error).toMatchObject(CLOSED)
  await clock.advance(5000)
  expect([closing.settled, clock.timers, getEventListeners(signal, 'abort')]).toEqual([true, 0, []])
})

it('starts no queued work during a graceful shutdown', async () => {
  const { clock, holdfast, fill } = setUp()
  fill(() => sleep(clock, 100))
  const call = watch(holdfast.once('free', () => 1))
  await clock.advance(10)
  const closing = watch(holdfast.close({ finishMs: 10_000 }))
  await clock.advance(200)
  expect([call, closing]).toMatchObject([{ error: CLOSED }, { settled: true }])
})

it('refuses a call that has waited for a minute, even if others have started', async () => {
  const { clock, holdfast, fill } = setUp()
  watch(holdfast.once('slow', () => sleep(clock, 50_000)))
  const last = fill().at(-1)
  await clock.advance(59_900)
  expect(last?.settled).toBe(false)
  await clock.advance(100)
  expect(last?.error).toMatchObject({ ...OVERLOADED, lock: 'busy' })
  expect(String(last?.error)).toContain('--max-old-space-size')
})

it('does not queue nested calls behind the calls that wait for their work', async () => {
  const { clock, holdfast } = setUp()
  const inner = () => holdfast.once('inner', () => 1)
  const work = () => Promise.all(Array.from({ length: 1100 }, inner)).then(() => 1)
  const calls = batch(1100, () => holdfast.once('outer', work))
  await clock.advance(300)
  expect(completed(calls)).toBe(1100)
})

it('completes a batch under a lock whose work calls once again', async () => {
  const { clock, holdfast } = setUp()
  const call = () => holdfast.once('outer', () => holdfast.once('inner', () => 1))
  const run = watch(
    holdfast.mutex('job').run(() => Promise.all(Array.from({ length: 1100 }, call))),
  )
  await clock.advance(100)
  expect(run.value).toEqual(Array(1100).fill(1))
})
