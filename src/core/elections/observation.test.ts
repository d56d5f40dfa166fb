import { expect, it } from 'vitest'
import { rig } from '../../../test/support/simulation/rig.ts'
import { observe } from './observation.ts'

it('ends without an error if a poll fails just as the signal aborts', async () => {
  const { runtime } = rig().process().holdfast
  const controller = new AbortController()
  let fail: (error: Error) => void = () => undefined
  let began = (): void => undefined
  const beginning = new Promise<void>((resolve) => {
    began = resolve
  })
  const poll = () => {
    began()
    return new Promise<never>((_, reject) => {
      fail = reject
    })
  }
  const { signal } = controller
  const next = observe(runtime, { name: 'e', poll, intervalMs: 1000, signal }).next()
  await beginning
  fail(new Error('the engine broke'))
  // The failure wins the race with the signal, but has not reached the caller yet.
  queueMicrotask(() => controller.abort())
  expect(await next).toEqual({ done: true, value: undefined })
})
