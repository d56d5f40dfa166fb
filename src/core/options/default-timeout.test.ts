import { createHoldfast } from 'holdfast'
import { memory } from 'holdfast/memory'
import { SimulatedClock } from 'holdfast/testing'
import { expect, it } from 'vitest'

it('applies the most specific timeoutMs, except to candidates and calls that only try', async () => {
  const clock = new SimulatedClock()
  await using holdfast = createHoldfast({ engine: memory({ clock }), timeoutMs: 100 })
  const [mutex, own] = [holdfast.mutex('m'), holdfast.mutex('m', { timeoutMs: 200 })]
  await mutex.acquire()
  const leader = await holdfast.election('e').campaign()
  const candidate = holdfast.election('e').campaign()
  expect(await own.tryRun(() => {})).toMatchObject({ ran: false })
  const calls: Promise<unknown>[] = [
    mutex.acquire(),
    holdfast.once('m', () => 1),
    own.run(() => {}),
    own.ownedBy('ann').acquire(),
    own.getOrCreate({ get: () => undefined, create: () => 1 }),
    holdfast.all([own]).acquire(),
    own.acquire({ timeoutMs: 300 }),
  ]
  const timeouts = calls.map((call) =>
    call.catch((error: { timeoutMs: number }) => error.timeoutMs),
  )
  await clock.advance(1000)
  expect(await Promise.all(timeouts)).toEqual([100, 100, 200, 200, 200, 200, 300])
  await leader.resign()
  expect((await candidate).held).toBe(true)
})

it('refuses an invalid default at creation', async () => {
  const options = { timeoutMs: '5s' as never }
  expect(() => createHoldfast({ engine: memory(), ...options })).toThrow('got "5s"')
  await using holdfast = createHoldfast({ engine: memory() })
  expect(() => holdfast.mutex('m', options)).toThrow('got "5s"')
  expect(() => holdfast.all(['m', 'n'], options)).toThrow('got "5s"')
})
