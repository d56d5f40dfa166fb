import { EventEmitter } from 'node:events'
import { SimulatedClock } from 'holdfast/testing'
import { expect, it } from 'vitest'
import { sleep } from '../../core/contract/clock.ts'
import type { PgConnection } from './clients/pg-connections.ts'
import { Listener, type Subscriber } from './listener.ts'

/** Fake connections that reply until the network drops them without an error. */
function network(clock: SimulatedClock) {
  const connections: { isSilent: boolean; isEnded: boolean; isBroken?: boolean }[] = []
  const make = (): PgConnection => {
    const state: (typeof connections)[number] = { isSilent: false, isEnded: false }
    connections.push(state)
    return {
      processID: 7,
      on: () => undefined,
      connect: async () => undefined,
      query: async () => {
        if (state.isSilent) await new Promise(() => {})
        if (state.isBroken) throw new Error('terminating connection')
        await sleep(clock, 3)
        return { rows: [{ pid: 7 }] }
      },
      end: async () => {
        state.isEnded = true
      },
    } as unknown as PgConnection
  }
  return { connections, make }
}

function setUp({ hasWaiters }: { hasWaiters: () => boolean }) {
  const clock = new SimulatedClock()
  const { connections, make } = network(clock)
  const listener = new Listener(make, clock)
  const changes: number[] = []
  const subscriber: Subscriber = {
    onNotification: () => undefined,
    onConnectionChange: () => changes.push(listener.pidFor(subscriber)),
    hasWaiters,
  }
  return { clock, connections, listener, subscriber, changes }
}

it('reconnects if the connection is dropped without an error', async () => {
  const { clock, connections, listener, subscriber, changes } = setUp({ hasWaiters: () => true })
  await Promise.all([listener.subscribe(subscriber), clock.advance(20)])
  await clock.advance(60_000)
  expect(connections).toHaveLength(1)
  connections[0]!.isSilent = true
  await clock.advance(10_200)
  expect(connections).toMatchObject([{ isEnded: true }, { isEnded: false }])
  expect(changes).toEqual([7, 0, 7])
  await listener.unsubscribe(subscriber)
  expect(clock.timers).toBe(0)
})

it('checks the connection and reconnects only while there are waiters', async () => {
  let hasWaiters = true
  const { clock, connections, listener, subscriber } = setUp({ hasWaiters: () => hasWaiters })
  await Promise.all([listener.subscribe(subscriber), clock.advance(20)])
  hasWaiters = false
  connections[0]!.isSilent = true
  await clock.advance(600_000)
  expect(connections).toHaveLength(1)
  // The next subscriber detects the dead connection.
  void listener.subscribe(subscriber)
  await clock.advance(6000)
  expect(connections).toMatchObject([{ isEnded: true }])
  hasWaiters = true
  await Promise.all([listener.subscribe(subscriber), clock.advance(20)])
  expect(connections).toHaveLength(2)
  expect(listener.pidFor(subscriber)).toBe(7)
  await listener.unsubscribe(subscriber)
})

it('shares one connection among engines, and closes it when the last unsubscribes', async () => {
  const {
    clock,
    connections,
    listener,
    subscriber: first,
    changes,
  } = setUp({ hasWaiters: () => true })
  const second: Subscriber = {
    ...first,
    onConnectionChange: () => changes.push(-listener.pidFor(second)),
  }
  await Promise.all([listener.subscribe(first), clock.advance(20)])
  expect([listener.pidFor(first), listener.pidFor(second)]).toEqual([7, 0])
  await listener.subscribe(second)
  expect(changes).toEqual([7, -7])
  await listener.unsubscribe(first)
  expect([listener.pidFor(first), listener.pidFor(second)]).toEqual([0, 7])
  await listener.unsubscribe(second)
  expect(connections).toEqual([{ isSilent: false, isEnded: true }])
  expect(clock.timers).toBe(0)
  await Promise.all([listener.subscribe(first), clock.advance(20)])
  expect([connections.length, listener.pidFor(first)]).toEqual([2, 7])
  await listener.unsubscribe(first)
})

it('closes a missing connection that does not reply, even without waiters', async () => {
  const { clock, connections, listener, subscriber } = setUp({ hasWaiters: () => false })
  await Promise.all([listener.subscribe(subscriber), clock.advance(20)])
  connections[0]!.isSilent = true
  void listener.reportMissing(7)
  await clock.advance(6000)
  expect(connections).toMatchObject([{ isEnded: true }])
})

it('gives up on a connection that stalls after the login, and reports that', async () => {
  const { clock, connections, listener, subscriber } = setUp({ hasWaiters: () => true })
  void listener.subscribe(subscriber)
  connections[0]!.isSilent = true
  await clock.advance(20)
  expect(listener.failure).toBe('the server has not replied')
  await clock.advance(11_000)
  expect(connections).toMatchObject([{ isEnded: true }, { isEnded: false }])
  expect([listener.pidFor(subscriber), listener.failure]).toEqual([7, undefined])
})

it('closes a connection to the wrong server, and retries after a minute', async () => {
  const { clock, connections, listener, subscriber, changes } = setUp({ hasWaiters: () => true })
  await Promise.all([listener.subscribe(subscriber), clock.advance(20)])
  await Promise.all([listener.reportMissing(7), listener.reportMissing(7), clock.advance(20)])
  expect([changes, listener.isMisdirected, connections]).toMatchObject([
    [7, 0],
    true,
    [{ isEnded: true }],
  ])
  await clock.advance(59_000)
  expect(connections).toHaveLength(1)
  await clock.advance(2000)
  expect([changes, listener.isMisdirected, connections.length]).toEqual([[7, 0, 7], false, 2])
  await listener.unsubscribe(subscriber)
  expect(clock.timers).toBe(0)
})

it('reconnects immediately if the server has terminated the connection', async () => {
  const { clock, connections, listener, subscriber } = setUp({ hasWaiters: () => true })
  await Promise.all([listener.subscribe(subscriber), clock.advance(20)])
  connections[0]!.isBroken = true
  await listener.reportMissing(7)
  await clock.advance(300)
  expect([listener.isMisdirected, listener.pidFor(subscriber), connections.length]).toEqual([
    false,
    7,
    2,
  ])
  await listener.unsubscribe(subscriber)
})

it('stops waiting for a second connection that the pooler cannot provide', async () => {
  const clock = new SimulatedClock()
  const { connections, make } = network(clock)
  const pooled = (): PgConnection => {
    const connection = { ...make(), processID: 1 }
    connections.at(-1)!.isSilent = connections.length > 1
    return connection
  }
  const listener = new Listener(pooled, clock)
  const subscriber = {
    onNotification: () => undefined,
    onConnectionChange: () => undefined,
    hasWaiters: () => true,
  }
  void listener.subscribe(subscriber)
  await clock.advance(6000)
  expect(connections[1]).toMatchObject({ isSilent: true, isEnded: true })
  await listener.unsubscribe(subscriber)
})

it('backs off while the server rejects its connections', async () => {
  const clock = new SimulatedClock()
  const { connections, make } = network(clock)
  let isRefused = true
  const refused = async (): Promise<void> => {
    if (isRefused) throw new Error('password authentication failed')
  }
  const listener = new Listener(() => ({ ...make(), connect: refused }), clock)
  const subscriber = {
    onNotification: () => undefined,
    onConnectionChange: () => undefined,
    hasWaiters: () => true,
  }
  void listener.subscribe(subscriber)
  await clock.advance(60_000)
  expect(connections.length).toBeLessThan(20)
  isRefused = false
  await clock.advance(6000)
  expect(listener.pidFor(subscriber)).toBe(7)
  await listener.unsubscribe(subscriber)
})

it('probes for a pooler once a minute, regardless of the number of subscribers', async () => {
  const clock = new SimulatedClock()
  const { connections, make } = network(clock)
  const listener = new Listener(() => ({ ...make(), processID: 1 }), clock)
  for (let request = 0; request < 10; request++) {
    const subscriber = {
      onNotification: () => undefined,
      onConnectionChange: () => undefined,
      hasWaiters: () => true,
    }
    await Promise.all([listener.subscribe(subscriber), clock.advance(1000)])
    await listener.unsubscribe(subscriber)
  }
  expect([connections.length, listener.isPooled]).toEqual([2, true])
  const subscriber = {
    onNotification: () => undefined,
    onConnectionChange: () => undefined,
    hasWaiters: () => true,
  }
  await Promise.all([listener.subscribe(subscriber), clock.advance(60_000)])
  expect(connections).toHaveLength(4)
  await listener.unsubscribe(subscriber)
  expect(clock.timers).toBe(0)
})

it('listens through a pooler even while the previous connection is slow to close', async () => {
  const clock = new SimulatedClock()
  const connections: EventEmitter[] = []
  const slowConnection = (): PgConnection => {
    const pid = connections.length
    const connection = new EventEmitter()
    connections.push(connection)
    const query = async (text: string) => {
      await sleep(clock, 250)
      // Notifications to the first connection are lost.
      const [, channel] = /pg_notify\('holdfast_(\d+)/.exec(text) ?? []
      if (channel !== undefined && channel !== '0')
        connections[Number(channel)]!.emit('notification', {})
      return { rows: [{ pid }] }
    }
    const end = async () => {
      await sleep(clock, 500)
      connection.emit('end')
    }
    return Object.assign(connection, {
      processID: -1,
      connect: async () => {},
      query,
      end,
    }) as never
  }
  const listener = new Listener(slowConnection, clock)
  const subscriber = {
    onNotification: () => undefined,
    onConnectionChange: () => undefined,
    hasWaiters: () => true,
  }
  void listener.subscribe(subscriber)
  await clock.advance(1500)
  const unsubscribed = listener.unsubscribe(subscriber)
  void listener.subscribe(subscriber)
  await clock.advance(2000)
  await unsubscribed
  expect(listener.pidFor(subscriber)).toBe(2)
  await Promise.all([listener.unsubscribe(subscriber), clock.advance(1000)])
})
