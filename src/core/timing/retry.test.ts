import { EngineError } from 'holdfast'
import { seededRandom } from 'holdfast/testing'
import { expect, it } from 'vitest'
import { rig, watch } from '../../../test/support/rig.ts'
import type { Claim } from '../contract/engine.ts'
import { RetryQueue } from './retry.ts'

const CALLS = 3000

function abortable(): { signal: AbortSignal; abort: () => void } {
  const controller = new AbortController()
  return { signal: controller.signal, abort: () => controller.abort() }
}

it('thousands of calls ask an engine that is away now and then, and go on as soon as it is back', async () => {
  const { clock, process } = rig()
  const { engine, holdfast } = process()
  const acquire = engine.acquire.bind(engine)
  let away = true
  let asked = 0
  Object.assign(engine, {
    async acquire(claim: Claim) {
      asked += 1
      if (!away) return await acquire(claim)
      const problem = 'nobody is there'
      const what = {
        engine: 'test',
        operation: 'acquire',
        outcome: 'none',
        transient: true,
      } as const
      throw new EngineError({ ...what, problem })
    },
  })
  const { signal, abort } = abortable()
  const ask = (at: number, options = {}) =>
    watch(holdfast.mutex(`m ${at}`).acquire({ timeoutMs: 60_000, ...options }))
  // The oldest are given up before the engine is back.
  const given = Array.from({ length: 500 }, (_, at) => ask(CALLS + at, { signal }))
  const calls = Array.from({ length: CALLS }, (_, at) => ask(at))
  await clock.advance(100)
  // Each has tried once more by itself.
  expect(asked).toBeLessThan(2.6 * CALLS)
  asked = 0
  await clock.advance(2000)
  expect(asked).toBeGreaterThan(1000)
  expect(asked).toBeLessThan(5000)
  abort()
  away = false
  await clock.advance(20)
  expect(given.every(({ error }) => error !== undefined)).toBe(true)
  expect(calls.filter(({ value }) => value !== undefined)).toHaveLength(CALLS)
})

it('a pause ends with the reason of its signal', async () => {
  const { clock } = rig()
  const queue = new RetryQueue()
  const controller = new AbortController()
  const { signal } = controller
  const limits = { clock, random: seededRandom(1), until: () => 60_000, queue }
  const aborted = watch(queue.pause({ ...limits, signal }, 500))
  const later = watch(queue.pause(limits, 500))
  const reason = new Error('no more')
  controller.abort(reason)
  await clock.advance(1)
  expect(aborted.error).toBe(reason)
  const over = watch(queue.pause({ ...limits, signal }, 500))
  queue.wakeNext()
  await clock.advance(1)
  expect([over.error, later.settled]).toEqual([reason, true])
})
