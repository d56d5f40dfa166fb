import { createHoldfast, type Engine } from 'holdfast'
import { memory } from 'holdfast/memory'
import { expect, it } from 'vitest'

it.each([
  [undefined, 32],
  [true, 256],
])('reads, if combinesReads is %s, %i locks at once', async (combinesReads, expected) => {
  const engine: Engine = Object.assign(memory(), { combinesReads })
  await using holdfast = createHoldfast({ engine, namespace: 'shop' })
  for (let index = 0; index < 300; index++) await holdfast.mutex(`lock:${index}`).acquire()
  const inspect = engine.inspect.bind(engine)
  let [inFlight, most] = [0, 0]
  engine.inspect = (...args) => {
    most = Math.max(most, ++inFlight)
    return inspect(...args).finally(() => inFlight--)
  }
  expect((await holdfast.status()).locks).toHaveLength(300)
  expect(most).toBe(expected)
})

it.each([
  [undefined, 32],
  [true, 64],
])('reads, if combinesReads is %s, %i histories at once', async (combinesReads, expected) => {
  const engine: Engine = Object.assign(memory(), { combinesReads })
  let [inFlight, most] = [0, 0]
  Object.assign(engine.records ?? {}, {
    list: async () => ({ names: Array.from({ length: 300 }, (_, index) => `job:${index}`) }),
    async read() {
      most = Math.max(most, ++inFlight)
      await new Promise(setImmediate)
      inFlight -= 1
      return { value: null, nowMs: 0 }
    },
  })
  await using holdfast = createHoldfast({ engine })
  await holdfast.jobs()
  expect(most).toBe(expected)
})
