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
