import { EngineError } from 'holdfast'
import { memory } from 'holdfast/memory'
import { expect, it } from 'vitest'
import { rig, watch } from '../../../test/support/simulation/rig.ts'

it.each([
  [{}, {}, 10_000],
  [{ requestTimeoutMs: 3000 }, {}, 3000],
  [{}, { timeoutMs: 7000 }, 7000],
])('retries during the first connection with %o and %o for %i ms', async (options, call, ms) => {
  const { clock, process } = rig()
  const deadline = clock.now() + 10_000
  const details = {
    engine: 'memory',
    operation: 'acquire',
    outcome: 'none',
    transient: true,
  } as const
  const engine = Object.assign(memory({ clock }), {
    acquire: () => Promise.reject(new EngineError({ ...details, problem: 'no reply' })),
    connectRemainingMs: () => Math.max(0, deadline - clock.now()),
  })
  const outcome = watch(
    process({ engine, ...options })
      .holdfast.mutex('a')
      .acquire(call),
  )
  await clock.advance(ms - 1000)
  expect(outcome.settled).toBe(false)
  await clock.advance(1000)
  expect(outcome.error).toBeInstanceOf(EngineError)
})
