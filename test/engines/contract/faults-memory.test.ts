import type { Engine } from 'holdfast'
import { MemoryStore, memory } from 'holdfast/memory'
import { type ContractEnvironment, type FaultHook, SimulatedClock } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { sleep } from '../../../src/core/contract/clock.ts'
import { faultContract, faultTests } from './faults.ts'

/** One round trip, which runs `step` on the server. */
type Send = <T>(step: () => T | Promise<T>) => Promise<T>

/** How a client makes one engine call. It is created once for each store. */
type Protocol = (clock: SimulatedClock) => (send: Send, call: () => unknown) => Promise<unknown>

const atomic: Protocol = () => (send, call) => send(call)

/** Locks the store in a transaction, which the server ends after `idleMs`. */
function transactions(idleMs: number): Protocol {
  return (clock) => {
    let lockedUntil = 0
    return async (send, call) => {
      await send(async () => {
        while (clock.now() < lockedUntil) await sleep(clock, 10)
        lockedUntil = clock.now() + idleMs
      })
      const reply = await send(call)
      await send(() => {
        lockedUntil = 0
      })
      return reply
    }
  }
}

/** Reads a version, and starts again if it has changed before the write. */
const compareAndSwap: Protocol = () => {
  let version = 0
  return async (send, call) => {
    for (;;) {
      const seen = await send(() => version)
      const write = await send(() => version === seen && { reply: call(), version: ++version })
      if (write) return await write.reply
    }
  }
}

/** The new primary of a failover. It has lost every lock. */
interface Successor {
  readonly pauseMs: number
  readonly clockBehindMs?: number
  readonly promotionMs?: number
}

/** Memory engines behind a simulated network. */
function world(protocol: Protocol, successor: Successor = { pauseMs: 0 }): ContractEnvironment {
  const clock = new SimulatedClock(1000)
  const storeBehind = (ms: number) =>
    new MemoryStore({ clock, nowMicros: () => 1.8e15 + Math.floor(clock.now() - ms) * 1000 })
  const exchange = protocol(clock)
  let [store, pausedUntil] = [storeBehind(0), 0]
  const open = (latencyMs = 0, beforePacket = async () => {}): Engine => {
    // A short TTL keeps the simulation of busy callers short.
    const engine = Object.assign(memory({ store }), latencyMs > 0 && { defaultTtlMs: 1000 })
    const send: Send = async (step) => {
      await beforePacket()
      if (latencyMs > 0) await sleep(clock, latencyMs)
      const reply = await step()
      if (latencyMs > 0) await sleep(clock, latencyMs)
      return reply
    }
    return new Proxy(engine, {
      get(_, key) {
        const member: unknown = Reflect.get(engine, key)
        if (typeof member !== 'function') return member
        return (...args: unknown[]) =>
          exchange(send, () =>
            key === 'acquire' && clock.now() < pausedUntil
              ? { state: 'absent' }
              : Reflect.apply(member, engine, args),
          )
      },
    })
  }
  return {
    clock,
    advance: (ms) => clock.advance(ms),
    settle: () => Promise.reject(new Error('not needed')),
    engine: async () => open(),
    distantEngine: async (latencyMs) => open(latencyMs),
    async freezingEngine(packets) {
      let [sent, onFrozen] = [0, () => {}]
      const frozen = new Promise<void>((resolve) => {
        onFrozen = resolve
      })
      const engine = open(0, async () => {
        if (sent++ >= packets) await new Promise(() => onFrozen())
      })
      return { engine, frozen, disconnect: async () => {} }
    },
    isolatePrimary: async () => async () => {
      await sleep(clock, successor.promotionMs ?? 0)
      store = storeBehind(successor.clockBehindMs ?? 0)
      pausedUntil = clock.now() + successor.pauseMs
    },
    stop: async () => {},
  }
}

const { guarantees } = memory()

function testsOf(fault: FaultHook, start: () => ContractEnvironment): (() => Promise<void>)[] {
  const options = { name: 'faulty', guarantees, faults: [fault], start: async () => start() }
  return [...faultTests(options).values()]
}

faultContract({
  name: 'memory',
  guarantees,
  faults: ['freezingEngine', 'distantEngine'],
  start: async () => world(atomic),
})

faultContract({
  name: 'a store with an idle timeout and a recovery pause',
  guarantees,
  faults: ['freezingEngine', 'isolatePrimary'],
  start: async () => world(transactions(1000), { pauseMs: 10_000 }),
})

describe('the fault properties reject', () => {
  it('a transaction that a frozen client keeps open', async () => {
    const [test] = testsOf('freezingEngine', () => world(transactions(50_000)))
    await expect(test?.()).rejects.toThrow('could not renew its lease when a client froze after 1 ')
  })

  it('compare-and-swap, which a distant client always loses', async () => {
    const [holder, waiter] = testsOf('distantEngine', () => world(compareAndSwap))
    await expect(holder?.()).rejects.toThrow('could not renew its lease when nearby callers')
    await expect(waiter?.()).rejects.toThrow('a distant waiter got no turn')
  })

  it.each([
    ['a failover without a pause', { pauseMs: 0 }, 'two leases were valid at once'],
    ['a pause shorter than the lease', { pauseMs: 4000 }, 'two leases were valid at once'],
    ['a slow failover without a pause', { pauseMs: 0, promotionMs: 7000 }, 'two leases were valid'],
    ['tokens that fall', { pauseMs: 10_000, clockBehindMs: 60_000 }, 'fencing token'],
  ])('%s', async (_, successor, message) => {
    const [test] = testsOf('isolatePrimary', () => world(atomic, successor))
    await expect(test?.()).rejects.toThrow(message)
  })

  it('an environment that lacks a declared hook', async () => {
    const env = world(atomic)
    delete env.distantEngine
    const [test] = testsOf('distantEngine', () => env)
    await expect(test?.()).rejects.toThrow('the environment has no such method')
  })
})

it('adds no test unless a fault is declared', () => {
  expect(faultTests({ name: 'old', faults: [], start: async () => world(atomic) }).size).toBe(0)
})
