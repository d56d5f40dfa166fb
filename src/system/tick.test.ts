import { setImmediate } from 'node:timers/promises'
import { expect, it } from 'vitest'
import { afterMicrotasks, atEndOfTick } from './tick.ts'

it('runs an action after any number of microtasks, and before the event loop continues', async () => {
  const order: string[] = []
  await Promise.resolve()
  const immediate = setImmediate().then(() => order.push('immediate'))
  afterMicrotasks(() => order.push('action'))
  for (let count = 0; count < 100; count++) await Promise.resolve()
  order.push('microtasks')
  await immediate
  expect(order).toEqual(['microtasks', 'action', 'immediate'])
})

it('flushes once a chain of actions has ended', async () => {
  const order: string[] = []
  await Promise.resolve()
  const immediate = setImmediate().then(() => order.push('immediate'))
  for (const name of ['a', 'b', 'c']) {
    const turn = new Promise<void>((resolve) => afterMicrotasks(resolve))
    if (name === 'a') atEndOfTick(() => order.push('flush'))
    await turn
    order.push(name)
  }
  await immediate
  expect(order).toEqual(['a', 'b', 'c', 'flush', 'immediate'])
})
