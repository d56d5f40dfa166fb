import { expect, it } from 'vitest'
import { Tenants } from '../../../test/support/jobs/tenants.ts'
import { batchesUntil } from './batches.ts'

it('handles no further item of a batch once the signal has aborted', async () => {
  const controller = new AbortController()
  const inBatches = batchesUntil(controller.signal, new Tenants().clock)
  const handled: string[] = []
  const handling = inBatches(['a', 'b'], (item) => {
    handled.push(item)
    controller.abort(new Error('stopped'))
  })
  await expect(handling).rejects.toThrow('stopped')
  expect(handled).toEqual(['a'])
})

it.each([
  [20, ['a', 'b']],
  [21, ['a']],
])('yields to the event loop only after more than 20 ms (%i ms)', async (itemMs, firstBatch) => {
  const t = new Tenants()
  const handled: string[] = []
  const clock = { now: () => handled.length * itemMs, setTimer: t.clock.setTimer.bind(t.clock) }
  const inBatches = batchesUntil(new AbortController().signal, clock)
  const handling = inBatches(['a', 'b'], (item) => handled.push(item))
  expect(handled).toEqual(firstBatch)
  await t.finish(handling)
  expect(handled).toEqual(['a', 'b'])
})
