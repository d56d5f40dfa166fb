import { EventEmitter } from 'node:events'
import { SimulatedClock } from 'holdfast/testing'
import { expect, it } from 'vitest'
import { sleep } from '../../core/contract/clock.ts'
import type { PgConnection } from './clients/pg-connections.ts'
import { Listener, type Subscriber } from './listener.ts'

/** Connections that answer until the network drops them, which tells nobody. */
function network(clock: SimulatedClock) {
  const made: { isSilent: boolean; isEnded: boolean; isBroken?: boolean }[] = []
  const make = (): PgConnection => {
    const state: (typeof made)[number] = { isSilent: false, isEnded: false }
    made.push(state)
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
  return { made, make }
}

function listening({ hasWaiters }: { hasWaiters: () => boolean }) {
  const clock = new SimulatedClock()
  const { made, make } = network(clock)
  const listener = new Listener(make, clock)
  const changes: number[] = []
  const subscriber: Subscriber = {
    onNotification: () => undefined,
    onConnectionChange: () => changes.push(listener.pidFor(subscriber)),
    hasWaiters,
  }
  return { clock, made, listener, subscriber, changes }
}

it('listens anew where the connection was dropped in silence', async () => {
  const { clock, made, listener, subscriber, changes } = listening({ hasWaiters: () => true })
  await Promise.all([listener.subscribe(subscriber), clock.advance(20)])
  await clock.advance(60_000)
  expect(made).toHaveLength(1)
  made[0]!.isSilent = true
  await clock.advance(10_200)
  expect(made).toMatchObject([{ isEnded: true }, { isEnded: false }])
  expect(changes).toEqual([7, 0, 7])
  await listener.unsubscribe(subscriber)
  expect(clock.timers).toBe(0)
})

it('asks and listens anew only when somebody waits', async () => {
  let hasWaiters = true
  const { clock, made, listener, subscriber } = listening({ hasWaiters: () => hasWaiters })
  await Promise.all([listener.subscribe(subscriber), clock.advance(20)])
  hasWaiters = false
  made[0]!.isSilent = true
  await clock.advance(600_000)
  expect(made).toHaveLength(1)
  // The next who waits finds it out.
  void listener.subscribe(subscriber)
  await clock.advance(6000)
  expect(made).toMatchObject([{ isEnded: true }])
  hasWaiters = true
  await Promise.all([listener.subscribe(subscriber), clock.advance(20)])
  expect(made).toHaveLength(2)
  expect(listener.pidFor(subscriber)).toBe(7)
  await listener.unsubscribe(subscriber)
})

it('serves several engines with one connection, which ends with the last of them', async () => {
  const {
    clock,
    made,
    listener,
    subscriber: first,
    changes,
  } = listening({ hasWaiters: () => true })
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
  expect(made).toEqual([{ isSilent: false, isEnded: true }])
  expect(clock.timers).toBe(0)
  await Promise.all([listener.subscribe(first), clock.advance(20)])
  expect([made.length, listener.pidFor(first)]).toEqual([2, 7])
  await listener.unsubscribe(first)
})

it('leaves a connection that leads elsewhere, and tries again after a minute', async () => {
  const { clock, made, listener, subscriber, changes } = listening({ hasWaiters: () => true })
  await Promise.all([listener.subscribe(subscriber), clock.advance(20)])
  await Promise.all([listener.reportMissing(7), listener.reportMissing(7), clock.advance(20)])
  expect([changes, listener.isMisdirected, made]).toMatchObject([[7, 0], true, [{ isEnded: true }]])
  await clock.advance(59_000)
  expect(made).toHaveLength(1)
  await clock.advance(2000)
  expect([changes, listener.isMisdirected, made.length]).toEqual([[7, 0, 7], false, 2])
  await listener.unsubscribe(subscriber)
  expect(clock.timers).toBe(0)
})

it('listens anew at once where the server has ended the connection', async () => {
  const { clock, made, listener, subscriber } = listening({ hasWaiters: () => true })
  await Promise.all([listener.subscribe(subscriber), clock.advance(20)])
  made[0]!.isBroken = true
  await listener.reportMissing(7)
  await clock.advance(300)
  expect([listener.isMisdirected, listener.pidFor(subscriber), made.length]).toEqual([false, 7, 2])
  await listener.unsubscribe(subscriber)
})

it('does not wait for a second connection that a pooler does not have', async () => {
  const clock = new SimulatedClock()
  const { made, make } = network(clock)
  const pooled = (): PgConnection => {
    const connection = { ...make(), processID: 1 }
    made.at(-1)!.isSilent = made.length > 1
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
  expect(made[1]).toMatchObject({ isSilent: true, isEnded: true })
  await listener.unsubscribe(subscriber)
})

it('asks a server that refuses it ever less', async () => {
  const clock = new SimulatedClock()
  const { made, make } = network(clock)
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
  expect(made.length).toBeLessThan(20)
  isRefused = false
  await clock.advance(6000)
  expect(listener.pidFor(subscriber)).toBe(7)
  await listener.unsubscribe(subscriber)
})

it('finds a pooler once for all requests of a minute', async () => {
  const clock = new SimulatedClock()
  const { made, make } = network(clock)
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
  expect([made.length, listener.isPooled]).toEqual([2, true])
  const subscriber = {
    onNotification: () => undefined,
    onConnectionChange: () => undefined,
    hasWaiters: () => true,
  }
  await Promise.all([listener.subscribe(subscriber), clock.advance(60_000)])
  expect(made).toHaveLength(4)
  await listener.unsubscribe(subscriber)
  expect(clock.timers).toBe(0)
})

it('hears through a pooler also while a connection of before takes long to end', async () => {
  const clock = new SimulatedClock()
  const made: EventEmitter[] = []
  const far = (): PgConnection => {
    const pid = made.length
    const connection = new EventEmitter()
    made.push(connection)
    const query = async (text: string) => {
      await sleep(clock, 250)
      // What is told to the first connection gets lost.
      const [, channel] = /pg_notify\('holdfast_(\d+)/.exec(text) ?? []
      if (channel !== undefined && channel !== '0') made[Number(channel)]!.emit('notification', {})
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
  const listener = new Listener(far, clock)
  const subscriber = {
    onNotification: () => undefined,
    onConnectionChange: () => undefined,
    hasWaiters: () => true,
  }
  void listener.subscribe(subscriber)
  await clock.advance(1500)
  const left = listener.unsubscribe(subscriber)
  void listener.subscribe(subscriber)
  await clock.advance(2000)
  await left
  expect(listener.pidFor(subscriber)).toBe(2)
  await Promise.all([listener.unsubscribe(subscriber), clock.advance(1000)])
})
