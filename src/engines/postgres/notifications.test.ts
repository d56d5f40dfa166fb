import { EventEmitter } from 'node:events'
import { SimulatedClock } from 'holdfast/testing'
import { expect, it } from 'vitest'
import { sleep } from '../../core/contract/clock.ts'
import type { OwnConnection } from './clients.ts'
import { Ear, type Hearing } from './notifications.ts'

/** Connections that answer until the network drops them, which tells nobody. */
function network(clock: SimulatedClock) {
  const made: { isSilent: boolean; isEnded: boolean; isBroken?: boolean }[] = []
  const make = (): OwnConnection => {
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
    } as unknown as OwnConnection
  }
  return { made, make }
}

function listening({ isNeeded }: { isNeeded: () => boolean }) {
  const clock = new SimulatedClock()
  const { made, make } = network(clock)
  const ear = new Ear(make, clock)
  const changes: number[] = []
  const listener: Hearing = {
    message: () => undefined,
    changed: () => changes.push(ear.heardBy(listener)),
    isNeeded,
  }
  return { clock, made, ear, listener, changes }
}

it('listens anew where the connection was dropped in silence', async () => {
  const { clock, made, ear, listener, changes } = listening({ isNeeded: () => true })
  await Promise.all([ear.start(listener), clock.advance(20)])
  await clock.advance(60_000)
  expect(made).toHaveLength(1)
  made[0]!.isSilent = true
  await clock.advance(10_200)
  expect(made).toMatchObject([{ isEnded: true }, { isEnded: false }])
  expect(changes).toEqual([7, 0, 7])
  await ear.leave(listener)
  expect(clock.timers).toBe(0)
})

it('asks and listens anew only when somebody waits', async () => {
  let isNeeded = true
  const { clock, made, ear, listener } = listening({ isNeeded: () => isNeeded })
  await Promise.all([ear.start(listener), clock.advance(20)])
  isNeeded = false
  made[0]!.isSilent = true
  await clock.advance(600_000)
  expect(made).toHaveLength(1)
  // The next who waits finds it out.
  void ear.start(listener)
  await clock.advance(6000)
  expect(made).toMatchObject([{ isEnded: true }])
  isNeeded = true
  await Promise.all([ear.start(listener), clock.advance(20)])
  expect(made).toHaveLength(2)
  expect(ear.heardBy(listener)).toBe(7)
  await ear.leave(listener)
})

it('serves several engines with one connection, which ends with the last of them', async () => {
  const { clock, made, ear, listener: first, changes } = listening({ isNeeded: () => true })
  const second: Hearing = { ...first, changed: () => changes.push(-ear.heardBy(second)) }
  await Promise.all([ear.start(first), clock.advance(20)])
  expect([ear.heardBy(first), ear.heardBy(second)]).toEqual([7, 0])
  await ear.start(second)
  expect(changes).toEqual([7, -7])
  await ear.leave(first)
  expect([ear.heardBy(first), ear.heardBy(second)]).toEqual([0, 7])
  await ear.leave(second)
  expect(made).toEqual([{ isSilent: false, isEnded: true }])
  expect(clock.timers).toBe(0)
  await Promise.all([ear.start(first), clock.advance(20)])
  expect([made.length, ear.heardBy(first)]).toEqual([2, 7])
  await ear.leave(first)
})

it('leaves a connection that leads elsewhere, and tries again after a minute', async () => {
  const { clock, made, ear, listener, changes } = listening({ isNeeded: () => true })
  await Promise.all([ear.start(listener), clock.advance(20)])
  await Promise.all([ear.missed(7), ear.missed(7), clock.advance(20)])
  expect([changes, ear.isElsewhere, made]).toMatchObject([[7, 0], true, [{ isEnded: true }]])
  await clock.advance(59_000)
  expect(made).toHaveLength(1)
  await clock.advance(2000)
  expect([changes, ear.isElsewhere, made.length]).toEqual([[7, 0, 7], false, 2])
  await ear.leave(listener)
  expect(clock.timers).toBe(0)
})

it('listens anew at once where the server has ended the connection', async () => {
  const { clock, made, ear, listener } = listening({ isNeeded: () => true })
  await Promise.all([ear.start(listener), clock.advance(20)])
  made[0]!.isBroken = true
  await ear.missed(7)
  await clock.advance(300)
  expect([ear.isElsewhere, ear.heardBy(listener), made.length]).toEqual([false, 7, 2])
  await ear.leave(listener)
})

it('does not wait for a second connection that a pooler does not have', async () => {
  const clock = new SimulatedClock()
  const { made, make } = network(clock)
  const pooled = (): OwnConnection => {
    const connection = { ...make(), processID: 1 }
    made.at(-1)!.isSilent = made.length > 1
    return connection
  }
  const ear = new Ear(pooled, clock)
  const listener = { message: () => undefined, changed: () => undefined, isNeeded: () => true }
  void ear.start(listener)
  await clock.advance(6000)
  expect(made[1]).toMatchObject({ isSilent: true, isEnded: true })
  await ear.leave(listener)
})

it('asks a server that refuses it ever less', async () => {
  const clock = new SimulatedClock()
  const { made, make } = network(clock)
  let isRefused = true
  const refused = async (): Promise<void> => {
    if (isRefused) throw new Error('password authentication failed')
  }
  const ear = new Ear(() => ({ ...make(), connect: refused }), clock)
  const listener = { message: () => undefined, changed: () => undefined, isNeeded: () => true }
  void ear.start(listener)
  await clock.advance(60_000)
  expect(made.length).toBeLessThan(20)
  isRefused = false
  await clock.advance(6000)
  expect(ear.heardBy(listener)).toBe(7)
  await ear.leave(listener)
})

it('finds a pooler once for all requests of a minute', async () => {
  const clock = new SimulatedClock()
  const { made, make } = network(clock)
  const ear = new Ear(() => ({ ...make(), processID: 1 }), clock)
  for (let request = 0; request < 10; request++) {
    const listener = { message: () => undefined, changed: () => undefined, isNeeded: () => true }
    await Promise.all([ear.start(listener), clock.advance(1000)])
    await ear.leave(listener)
  }
  expect([made.length, ear.isPooled]).toEqual([2, true])
  const listener = { message: () => undefined, changed: () => undefined, isNeeded: () => true }
  await Promise.all([ear.start(listener), clock.advance(60_000)])
  expect(made).toHaveLength(4)
  await ear.leave(listener)
  expect(clock.timers).toBe(0)
})

it('hears through a pooler also while a connection of before takes long to end', async () => {
  const clock = new SimulatedClock()
  const made: EventEmitter[] = []
  const far = (): OwnConnection => {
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
  const ear = new Ear(far, clock)
  const listener = { message: () => undefined, changed: () => undefined, isNeeded: () => true }
  void ear.start(listener)
  await clock.advance(1500)
  const left = ear.leave(listener)
  void ear.start(listener)
  await clock.advance(2000)
  await left
  expect(ear.heardBy(listener)).toBe(2)
  await Promise.all([ear.leave(listener), clock.advance(1000)])
})
