import { getEventListeners } from 'node:events'
import { memory } from 'holdfast/memory'
import { expect, it } from 'vitest'
import { type Outcome, rig, watch } from '../../../test/support/rig.ts'
import { resolveOptions } from '../../connect/options.ts'
import { sleep } from '../contract/clock.ts'
import { Holdfast } from '../holdfast.ts'

/** This heap always accepts 1,024 calls. Of a larger batch, 1,000 start and 256 stay in progress. */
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
  const heap = { share: 0.5, limit: () => LIMIT, used: () => heap.share * LIMIT }
  const holdfast = new Holdfast({ ...resolveOptions({}, engine), engine, clock, heap })
  const fill = (work: () => unknown = hang) => batch(1100, () => holdfast.once('busy', work))
  return { clock, heap, holdfast, fill }
}

it('completes a batch that fills the heap, in order and in parts', async () => {
  const { clock, heap, holdfast } = setUp()
  const started: number[] = []
  const calls = batch(1300, (index) =>
    holdfast.once(`k${index}`, () => {
      started.push(index)
      return sleep(clock, 1000).then(() => 1)
    }),
  )
  heap.share = 0.9
  await expect(holdfast.once('flood', hang)).rejects.toMatchObject(OVERLOADED)
  await clock.advance(999)
  expect(started).toHaveLength(1000)
  await clock.advance(1000)
  expect(started).toHaveLength(1256)
  await clock.advance(1001)
  expect(completed(calls)).toBe(1300)
  expect(started).toEqual([...calls.keys()])
})

it.each([
  ['at once if it has at most 64 calls per MB', 1024, 0.9, 0],
  ['at once if the heap has room', 1100, 0.3, 0],
  ['after 5 s without progress if it barely fits', 1100, 0.6, 5000],
])('starts a whole batch %s', async (_, length, share, delayMs) => {
  const { clock, heap, holdfast } = setUp()
  batch(length - 1, () => holdfast.once('busy', hang))
  const last = watch(holdfast.once('free', () => clock.now()))
  heap.share = share
  await clock.advance(10_000)
  expect(last.value).toBe(delayMs)
})

it('ends a wait at its signal, its timeout or close', async () => {
  const { clock, heap, holdfast, fill } = setUp()
  fill()
  const controller = new AbortController()
  const { signal } = new AbortController()
  const calls = [{ signal: controller.signal }, { timeoutMs: 500 }, { signal, timeoutMs: 0 }].map(
    (options) => watch(holdfast.once('free', () => 1, options)),
  )
  heap.share = 0.9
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
  const { clock, heap, holdfast, fill } = setUp()
  fill(() => sleep(clock, 100))
  const call = watch(holdfast.once('free', () => 1))
  heap.share = 0.9
  await clock.advance(10)
  const closing = watch(holdfast.close({ finishMs: 10_000 }))
  await clock.advance(200)
  expect([call, closing]).toMatchObject([{ error: CLOSED }, { settled: true }])
})

it('refuses the queued calls after a minute without progress', async () => {
  const { clock, heap, holdfast, fill } = setUp()
  watch(holdfast.once('slow', () => sleep(clock, 50_000)))
  const last = fill().at(-1)
  heap.share = 0.9
  await clock.advance(109_000)
  expect(last?.settled).toBe(false)
  await clock.advance(2000)
  expect(last?.error).toMatchObject({ ...OVERLOADED, lock: 'busy' })
  expect(String(last?.error)).toContain('--max-old-space-size')
})

it('does not queue nested calls behind the calls that wait for their work', async () => {
  const { clock, heap, holdfast } = setUp()
  heap.share = 0.7
  const inner = () => holdfast.once('inner', () => 1)
  const work = () => Promise.all(Array.from({ length: 1400 }, inner)).then(() => 1)
  const calls = batch(1400, () => holdfast.once('outer', work))
  await clock.advance(0)
  expect(completed(calls)).toBe(1400)
})

it('completes a batch under a lock whose work calls once again', async () => {
  const { clock, heap, holdfast } = setUp()
  heap.share = 0.7
  const call = () => holdfast.once('outer', () => holdfast.once('inner', () => 1))
  const run = watch(
    holdfast.mutex('job').run(() => Promise.all(Array.from({ length: 1400 }, call))),
  )
  await clock.advance(0)
  expect(run.value).toEqual(Array(1400).fill(1))
})

it('does not refuse the calls of running work because of the queued ones', async () => {
  const { clock, heap, holdfast } = setUp()
  const call = (_: unknown, index: number) =>
    holdfast.once(`k${index}`, async () => {
      await sleep(clock, index > 0 ? 1000 : 10)
      return index > 0 ? 1 : await holdfast.mutex('free').run(() => holdfast.once('inner', () => 1))
    })
  const job = () => {
    const calls = Array.from({ length: 2100 }, call)
    heap.share = 0.9
    return calls[0]
  }
  const run = watch(holdfast.mutex('job').run(job))
  await clock.advance(100)
  expect(run).toMatchObject({ value: 1 })
})
