import { expect, it, onTestFinished } from 'vitest'
import { SimulatedClock } from '../../testing/time/simulated-clock.ts'
import { LOCK_NOT_AVAILABLE } from './errors.ts'
import { Executor } from './executor.ts'
import { MAX_SLOTS, Slots } from './slots.ts'
import { serverError } from './statements.ts'

it('fails queued calls after a stall in which the only reply was "busy"', async () => {
  const clock = new SimulatedClock()
  const sent: { resolve(reply: undefined): void; reject(error: Error): void }[] = []
  const executor = new Executor({
    invoker: {
      access: 'pooled',
      call: () => new Promise((resolve, reject) => sent.push({ resolve, reject })),
      install: async () => {},
    },
    slots: new Slots(MAX_SLOTS),
    clock,
    commandTimeoutMs: 600_000,
    connectTimeoutMs: 600_000,
  })
  onTestFinished(() => executor.close())
  const failures: string[] = []
  for (let index = 0; index < MAX_SLOTS; index++) {
    executor
      .call({ operation: 'inspect', lock: 'a' }, 'inspect', 'a')
      .catch((error: Error) => failures.push(error.message))
  }
  // One slot is left to renewals.
  expect(sent).toHaveLength(MAX_SLOTS - 1)
  // The last call then tries the busy slot, and the retry queues for another.
  sent.at(-1)?.resolve(undefined)
  await clock.advance(10)
  sent[0]?.reject(serverError(LOCK_NOT_AVAILABLE, 'canceling statement due to lock timeout'))
  await clock.advance(10)
  expect(sent).toHaveLength(MAX_SLOTS)
  expect(failures).toContainEqual(expect.stringContaining('it was not sent'))
})
