import { EngineError, OverloadError } from 'holdfast'
import { seededRandom } from 'holdfast/testing'
import { expect, it, vi } from 'vitest'
import { rig, watch } from '../../../test/support/simulation/rig.ts'
import type { Claim } from '../contract/engine.ts'
import { RetryQueue } from './retry.ts'

const CALLS = 3000

function abortable(): { signal: AbortSignal; abort: () => void } {
  const controller = new AbortController()
  return { signal: controller.signal, abort: () => controller.abort() }
}

it('throttles thousands of retries in an outage, and resumes right after it', async () => {
  const { clock, process } = rig()
  const { engine, holdfast } = process()
  const acquire = engine.acquire.bind(engine)
  let isDown = true
  let attempts = 0
  Object.assign(engine, {
    async acquire(claim: Claim) {
      attempts += 1
      if (!isDown) return await acquire(claim)
      const problem = 'nobody is there'
      const details = {
        engine: 'test',
        operation: 'acquire',
        outcome: 'none',
        transient: true,
      } as const
      throw new EngineError({ ...details, problem })
    },
  })
  const { signal, abort } = abortable()
  const startAcquire = (at: number, options = {}) =>
    watch(holdfast.mutex(`m ${at}`).acquire({ timeoutMs: 60_000, ...options }))
  // The oldest calls are aborted before the engine recovers.
  const aborted = Array.from({ length: 500 }, (_, at) => startAcquire(CALLS + at, { signal }))
  const calls = Array.from({ length: CALLS }, (_, at) => startAcquire(at))
  await clock.advance(100)
  // Each call has made its first retry.
  expect(attempts).toBeLessThan(2.6 * CALLS)
  attempts = 0
  await clock.advance(2000)
  expect(attempts).toBeGreaterThan(1000)
  expect(attempts).toBeLessThan(5000)
  abort()
  isDown = false
  await clock.advance(20)
  expect(aborted.every(({ error }) => error !== undefined)).toBe(true)
  expect(calls.filter(({ value }) => value !== undefined)).toHaveLength(CALLS)
})

it('retries the OverloadError of a custom engine', async () => {
  const { clock, process } = rig()
  const { engine, holdfast } = process()
  vi.spyOn(engine, 'acquire').mockRejectedValueOnce(new OverloadError('test', 'a', 'it is busy'))
  const call = watch(holdfast.mutex('a').acquire())
  await clock.advance(100)
  expect(call.value).toMatchObject({ name: 'a' })
})

it('rejects a pause with the abort reason of its signal', async () => {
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
  const alreadyAborted = watch(queue.pause({ ...limits, signal }, 500))
  queue.wakeNext()
  await clock.advance(1)
  expect([alreadyAborted.error, later.settled]).toEqual([reason, true])
})
