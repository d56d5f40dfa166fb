import { describe, expect, it } from 'vitest'
import { SimulatedClock } from '../../../../testing/time/simulated-clock.ts'
import type { Connection } from '../protocol/connection.ts'
import { SplitDetector } from './split-detector.ts'
import type { Subscriptions } from './subscriptions.ts'

/** A detector whose subscription connection is replaced on each reconnect. */
function setUp() {
  const clock = new SimulatedClock()
  let connection = {} as Connection
  /** The subscriber count that the command connection's server reports. */
  let subscriberCount = 1
  const reconnectedMs: number[] = []
  const resubscribedMs: number[] = []
  const subscriptions = {
    get confirmed() {
      return { channel: 'bell', connection }
    },
    reconnect() {
      resubscribedMs.push(clock.now())
      connection = {} as Connection
      void detector.check()
    },
  } as unknown as Subscriptions
  const detector = new SplitDetector({
    clock,
    subscriptions,
    countSubscribers: async () => subscriberCount,
    reconnect() {
      reconnectedMs.push(clock.now())
      connection = {} as Connection
      void detector.check()
    },
  })
  return {
    clock,
    detector,
    reconnectedMs,
    resubscribedMs,
    setSubscriberCount: (count: number) => {
      subscriberCount = count
    },
  }
}

describe('command and subscription connections that reach different servers', () => {
  it('reconnect promptly each time the address moves', async () => {
    const { clock, detector, reconnectedMs, setSubscriberCount } = setUp()
    await detector.check()
    setSubscriberCount(0)
    await detector.check()
    await clock.advance(1000)
    const soon = [0, 0, 0, 250, 250, 250, 625, 625, 625]
    expect(reconnectedMs).toEqual(soon)
    setSubscriberCount(1)
    await clock.advance(60_000)
    expect(reconnectedMs).toEqual(soon)
    setSubscriberCount(0)
    await detector.check()
    await clock.advance(250)
    expect(reconnectedMs.slice(soon.length, soon.length + 4)).toEqual([
      61_000, 61_000, 61_000, 61_250,
    ])
  })

  it('reconnect with backoff if they keep reaching different servers', async () => {
    const { clock, detector, reconnectedMs, setSubscriberCount } = setUp()
    await detector.check()
    setSubscriberCount(0)
    await detector.check()
    await clock.advance(60_000)
    expect(reconnectedMs.length).toBeLessThan(50)
  })

  it('are repaired if the first subscription is made during a failover', async () => {
    const { clock, detector, resubscribedMs, setSubscriberCount } = setUp()
    setSubscriberCount(0)
    await detector.check()
    await clock.advance(1000)
    expect(resubscribedMs).toEqual([250, 625])
    setSubscriberCount(1)
    await clock.advance(60_000)
    expect(resubscribedMs).toEqual([250, 625])
  })

  it('stop reconnecting behind a proxy that counts no subscribers', async () => {
    const { clock, detector, reconnectedMs, resubscribedMs, setSubscriberCount } = setUp()
    setSubscriberCount(0)
    await detector.check()
    await clock.advance(20_000)
    expect([reconnectedMs.length, resubscribedMs.length]).toEqual([1, 9])
    await detector.check()
    await clock.advance(600_000)
    expect([reconnectedMs.length, resubscribedMs.length, clock.timers]).toEqual([1, 9, 0])
  })

  it('stop reconnecting once the detector is closed', async () => {
    const { clock, detector, reconnectedMs, setSubscriberCount } = setUp()
    await detector.check()
    setSubscriberCount(0)
    await detector.check()
    detector.close()
    await clock.advance(60_000)
    expect(reconnectedMs).toEqual([0, 0, 0])
    expect(clock.timers).toBe(0)
  })
})
