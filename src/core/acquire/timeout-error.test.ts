import { expect, it } from 'vitest'
import { memory } from '../../engines/memory/index.ts'
import { createHoldfast } from '../../index.ts'
import { SimulatedClock } from '../../testing/time/simulated-clock.ts'

it.each([
  [31, { name: 'EngineError', outcome: 'unknown' }],
  [50, { name: 'AcquireTimeoutError', blockedMs: 50, occupant: undefined, ahead: undefined }],
])('explains 100 ms without a reply, of which %i ms were blocked', async (blockMs, expected) => {
  const blockedMs = (now: number) => Math.min(now, blockMs)
  const clock = Object.assign(new SimulatedClock(), { blockedMs })
  const engine = Object.assign(memory({ clock }), { acquire: () => new Promise<never>(() => {}) })
  const mutex = createHoldfast({ engine, clock }).mutex('m')
  const failure = mutex.acquire({ timeoutMs: 100 }).catch((error: unknown) => error)
  await clock.advance(200)
  expect(await failure).toMatchObject(expected)
})
