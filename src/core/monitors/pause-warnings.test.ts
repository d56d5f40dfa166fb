import { createHoldfast, type Holdfast } from 'holdfast'
import { createEngine } from 'holdfast/engine'
import { SimulatedClock } from 'holdfast/testing'
import { expect, it, onTestFinished, vi } from 'vitest'
import { ArrayServer } from '../../../test/engines/kit/array-store.ts'
import { watch } from '../../../test/support/simulation/rig.ts'

function start() {
  const clock = new SimulatedClock(1000)
  const server = new ArrayServer(clock)
  const holdfast = createHoldfast({ engine: createEngine(server.client(), { clock }), clock })
  const warn = vi.spyOn(process, 'emitWarning').mockReturnValue()
  onTestFinished(() => warn.mockRestore())
  const pause = () => {
    server.recoveringSinceUs = server.timeUs
  }
  return { clock, holdfast, warn, pause }
}

const CALLS: Record<string, (holdfast: Holdfast) => Promise<unknown>> = {
  run: (holdfast) => holdfast.mutex('order').run(() => {}),
  tryAcquire: (holdfast) => holdfast.mutex('order').tryAcquire(),
  once: (holdfast) => holdfast.once('order', () => 1),
  'an owned acquire': (holdfast) => holdfast.mutex('order').ownedBy('ann').tryAcquire(),
  'an owned extension': (holdfast) => holdfast.mutex('order').ownedBy('ann').extend(),
  'an owned release': (holdfast) => holdfast.mutex('order').ownedBy('ann').release(),
}

it.each(Object.entries(CALLS))('warns once when a pause delays %s', async (_, call) => {
  const { clock, holdfast, warn, pause } = start()
  pause()
  for (let second = 0; second < 12; second++) {
    watch(call(holdfast))
    await clock.advance(1000)
  }
  expect(warn).toHaveBeenCalledExactlyOnceWith(
    expect.stringMatching(
      /^Lock "order" cannot be granted yet.*10 s.*restart.*emptied.*endRecovery\(\).*timeoutMs: 0, tryRun/,
    ),
    { type: 'HoldfastWarning', code: 'recovering' },
  )
})

it('warns again for each later pause, but not for an inspection', async () => {
  const { clock, holdfast, warn, pause } = start()
  const ends = [() => clock.advance(10_000), () => holdfast.endRecovery(), () => holdfast.close()]
  for (const [earlier, end] of ends.entries()) {
    pause()
    await holdfast.inspect('order')
    expect(warn).toHaveBeenCalledTimes(earlier)
    await holdfast.mutex('order').tryAcquire()
    expect(warn).toHaveBeenCalledTimes(earlier + 1)
    await end()
  }
})

it('distinguishes a long pause from a new one that starts before it would have ended', async () => {
  const { clock, holdfast, warn, pause } = start()
  const mutex = holdfast.mutex('order', { ttlMs: 60_000 })
  for (const expected of [1, 2]) {
    pause()
    for (let call = 0; call < 2; call++) {
      await mutex.tryAcquire()
      expect(warn).toHaveBeenCalledTimes(expected)
      await clock.advance(12_000)
    }
  }
})
