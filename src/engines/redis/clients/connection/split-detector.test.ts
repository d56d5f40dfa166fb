import { describe, expect, it } from 'vitest'
import { SimulatedClock } from '../../../../testing/time/simulated-clock.ts'
import type { Connection } from '../protocol/connection.ts'
import { SplitDetector } from './split-detector.ts'
import type { Subscriptions } from './subscriptions.ts'

/** A waiter whose messages come in on a connection that another one replaces when it is left. */
function party() {
  const clock = new SimulatedClock()
  let connection = {} as Connection
  /** How many the server of the commands says heard it. */
  let heard = 1
  const partedMs: number[] = []
  const resubscribedMs: number[] = []
  const subscriptions = {
    get confirmed() {
      return { channel: 'bell', connection }
    },
    reconnect() {
      resubscribedMs.push(clock.now())
      connection = {} as Connection
      void meeting.check()
    },
  } as unknown as Subscriptions
  const meeting = new SplitDetector({
    clock,
    subscriptions,
    countSubscribers: async () => heard,
    reconnect() {
      partedMs.push(clock.now())
      connection = {} as Connection
      void meeting.check()
    },
  })
  return {
    clock,
    meeting,
    partedMs,
    resubscribedMs,
    hear: (count: number) => {
      heard = count
    },
  }
}

describe('command and subscription connections that reach different servers', () => {
  it('reconnect promptly each time the address moves', async () => {
    const { clock, meeting, partedMs, hear } = party()
    await meeting.check()
    hear(0)
    await meeting.check()
    await clock.advance(1000)
    const soon = [0, 0, 0, 250, 250, 250, 625, 625, 625]
    expect(partedMs).toEqual(soon)
    hear(1)
    await clock.advance(60_000)
    expect(partedMs).toEqual(soon)
    hear(0)
    await meeting.check()
    await clock.advance(250)
    expect(partedMs.slice(soon.length, soon.length + 4)).toEqual([61_000, 61_000, 61_000, 61_250])
  })

  it('reconnect with backoff if they keep reaching different servers', async () => {
    const { clock, meeting, partedMs, hear } = party()
    await meeting.check()
    hear(0)
    await meeting.check()
    await clock.advance(60_000)
    expect(partedMs.length).toBeLessThan(50)
  })

  it('are repaired if the first subscription is made during a failover', async () => {
    const { clock, meeting, resubscribedMs, hear } = party()
    hear(0)
    await meeting.check()
    await clock.advance(1000)
    expect(resubscribedMs).toEqual([250, 625])
    hear(1)
    await clock.advance(60_000)
    expect(resubscribedMs).toEqual([250, 625])
  })

  it('stop reconnecting behind a proxy that counts no subscribers', async () => {
    const { clock, meeting, partedMs, resubscribedMs, hear } = party()
    hear(0)
    await meeting.check()
    await clock.advance(20_000)
    expect([partedMs.length, resubscribedMs.length]).toEqual([1, 9])
    await meeting.check()
    await clock.advance(600_000)
    expect([partedMs.length, resubscribedMs.length, clock.timers]).toEqual([1, 9, 0])
  })

  it('stop reconnecting once the detector is closed', async () => {
    const { clock, meeting, partedMs, hear } = party()
    await meeting.check()
    hear(0)
    await meeting.check()
    meeting.close()
    await clock.advance(60_000)
    expect(partedMs).toEqual([0, 0, 0])
    expect(clock.timers).toBe(0)
  })
})
