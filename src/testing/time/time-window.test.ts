import { expect, it } from 'vitest'
import { SimulatedClock } from './simulated-clock.ts'
import { type TimeWindow, withTimeWindows } from './time-window.ts'

const failure = new Error('two holders')
const fail = () => Promise.reject(failure)

/** Runs a test that stalls for `stallMs` after opening a window of 100 ms. */
function stalled(stallMs: number, rest: (inTime: TimeWindow, scale: number) => Promise<unknown>) {
  const clock = new SimulatedClock()
  const scales: number[] = []
  const result = withTimeWindows(async ({ scale, openWindow }) => {
    scales.push(scale)
    const inTime = openWindow(100 * scale)
    await clock.advance(stallMs)
    return await rest(inTime, scale)
  }, clock)
  return { result, scales }
}

it('never retries a failure inside an open window', async () => {
  const { result, scales } = stalled(90, (inTime) => inTime(fail))
  await expect(result).rejects.toBe(failure)
  expect(scales).toEqual([1])
})

it('never retries a failure outside the steps of a window, even after a stall', async () => {
  const { result, scales } = stalled(5000, fail)
  await expect(result).rejects.toBe(failure)
  expect(scales).toEqual([1])
})

it('does not retry steps that passed late', async () => {
  const { result, scales } = stalled(5000, (inTime) => inTime(() => 'passed'))
  expect(await result).toBe('passed')
  expect(scales).toEqual([1])
})

it('doubles the durations until the steps fit in the window', async () => {
  const { result, scales } = stalled(300, (inTime, scale) =>
    inTime(() => (100 * scale > 300 ? 'passed' : fail())),
  )
  expect(await result).toBe('passed')
  expect(scales).toEqual([1, 2, 4])
})

it('reports a real failure as soon as the steps fit in the window', async () => {
  const { result, scales } = stalled(150, (inTime) => inTime(fail))
  await expect(result).rejects.toBe(failure)
  expect(scales).toEqual([1, 2])
})

it('fails with the last cause if every window is missed', async () => {
  const { result, scales } = stalled(5000, (inTime) => inTime(fail))
  await expect(result).rejects.toMatchObject({
    message: expect.stringContaining('in all 4 attempts'),
    cause: { message: 'A step failed 5000 ms into a time window of 800 ms.', cause: failure },
  })
  expect(scales).toEqual([1, 2, 4, 8])
})
