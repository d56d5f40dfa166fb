import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { seed } from '../../../test/support/random.ts'
import { ALL } from '../contract/engine.ts'
import type { HolderReport, LockReport, WaiterReport } from '../contract/report.ts'
import { buildWaits, chooseVictim, findCycles, stuckWaits, type Wait } from './wait-graph.ts'

const numRuns = Number(process.env['HOLDFAST_DEADLOCK_RUNS'] ?? 400)
const upTo = (max: number) => fc.noBias(fc.nat(max))

function holder(identity: string, permits: number): HolderReport {
  return { identity, permits, ours: true, about: {}, fence: 1, ttlMs: 1, heldMs: 1 }
}

/** Up to four mutexes, semaphores and read-write locks, with up to seven waiters. */
const scenarios = fc
  .record({
    fifo: fc.boolean(),
    shapes: fc.array(
      fc.tuple(fc.constantFrom(1, 1, 2, 3, ALL), fc.array(upTo(2), { minLength: 1, maxLength: 3 })),
      { minLength: 1, maxLength: 4 },
    ),
    calls: fc.array(
      fc.record({
        lock: upTo(11),
        size: upTo(2),
        resize: upTo(5),
        rejects: fc.boolean(),
        holds: fc.array(upTo(59), { maxLength: 2 }),
      }),
      { minLength: 2, maxLength: 7 },
    ),
  })
  .map(({ fifo, shapes, calls }) => {
    const permitsOf = (size: number, capacity: number) => Math.min(capacity, [1, 2, ALL][size]!)
    const locks = shapes.map(([capacity, sizes], index) => {
      let free: number = capacity
      const holders = sizes
        .map((size, position) => holder(`h${position}`, permitsOf(size, capacity)))
        .filter(({ permits }) => (free -= permits) >= 0)
      const waiters: WaiterReport[] = []
      return {
        name: `l${index}`,
        kind: 'semaphore' as const,
        capacity,
        holders,
        waiters,
        waiting: 0,
      }
    })
    const leases = locks.flatMap(({ name, holders }) =>
      holders.map(({ identity }) => ({ name, identity })),
    )
    leases.push({ name: 'l0', identity: 'released' })
    for (const [index, call] of calls.entries()) {
      const lock = locks[call.lock % locks.length]!
      lock.waiters.push({
        identity: `w${index}`,
        about: {},
        permits: permitsOf(call.size, lock.capacity),
        holds: call.holds.map((pick) => leases[pick % leases.length]!),
        ...(call.resize === 0 && { capacity: lock.capacity + 1 }),
        ...(call.rejects && { onDeadlock: 'reject' as const }),
      })
    }
    return { fifo, locks }
  })

function holds(waiter: WaiterReport, lock: LockReport, { identity }: HolderReport): boolean {
  return waiter.holds!.some((held) => held.name === lock.name && held.identity === identity)
}

/** Plays the queues to the end. Only the `awaited` calls keep their tasks from releasing. */
function neverGranted(locks: LockReport[], fifo: boolean, awaited: WaiterReport[]): WaiterReport[] {
  const left = new Set(locks.flatMap(({ waiters }) => waiters))
  for (let round = left.size; round > 0; round--) {
    for (const lock of locks) {
      const taken = lock.holders
        .filter((held) => awaited.some((waiter) => left.has(waiter) && holds(waiter, lock, held)))
        .reduce((sum, { permits }) => sum + permits, 0)
      const queue = lock.waiters.filter((waiter) => left.has(waiter))
      for (const waiter of fifo ? queue.slice(0, 1) : queue) {
        if (taken + waiter.permits <= (waiter.capacity ?? lock.capacity)) left.delete(waiter)
      }
    }
  }
  return [...left]
}

/** Tries every subset of waiters and keeps the largest that are stuck and mutually dependent. */
function bruteForce(locks: LockReport[], fifo: boolean): WaiterReport[][] {
  const all = locks.flatMap(({ waiters }) => waiters)
  const waitsFor = (a: WaiterReport, b: WaiterReport) =>
    locks.some(
      (lock) => lock.waiters.includes(a) && lock.holders.some((held) => holds(b, lock, held)),
    )
  const reachesAll = (start: WaiterReport, group: WaiterReport[]) => {
    const reached = new Set(group.filter((next) => waitsFor(start, next)))
    for (const from of reached)
      for (const next of group) if (waitsFor(from, next)) reached.add(next)
    return reached.size === group.length
  }
  const contains = (outer: WaiterReport[], inner: WaiterReport[]) =>
    inner.every((waiter) => outer.includes(waiter))
  const groups = Array.from({ length: 2 ** all.length - 1 }, (_, mask) =>
    all.filter((_waiter, bit) => ((mask + 1) >> bit) & 1),
  )
    .filter((group) => group.every((waiter) => reachesAll(waiter, group)))
    .filter((group) => contains(neverGranted(locks, fifo, group), group))
  return groups.filter(
    (group) => !groups.some((other) => other !== group && contains(other, group)),
  )
}

const ids = (waiters: WaiterReport[]) =>
  waiters
    .map(({ identity }) => identity)
    .sort()
    .join()
const waitersOf = (waits: readonly Wait[]) => waits.map(({ waiter }) => waiter)

it('finds the same deadlocks as a brute-force search', { timeout: 600_000 }, async () => {
  const counts = new Set<number>()
  const property = fc.property(scenarios, ({ locks, fifo }) => {
    const cycles = findCycles(locks, fifo)
    const stuck = neverGranted(
      locks,
      fifo,
      locks.flatMap(({ waiters }) => waiters),
    )
    expect(cycles.map(waitersOf).map(ids).sort()).toEqual(bruteForce(locks, fifo).map(ids).sort())
    expect(ids(waitersOf(stuckWaits(buildWaits(locks, fifo))))).toBe(ids(stuck))
    expect(cycles.length > 0).toBe(stuck.length > 0)
    counts.add(cycles.length)
  })
  await fc.assert(property, { numRuns, seed: seed(import.meta.url) })
  expect([...counts]).toEqual(expect.arrayContaining([0, 1, 2]))
})

it('chooses the same victim in every process, preferring one that ends the deadlock', {
  timeout: 600_000,
}, async () => {
  const property = fc.property(scenarios, ({ locks, fifo }) => {
    for (const cycle of findCycles(locks, fifo)) {
      const members = waitersOf(cycle)
      const victim = chooseVictim(cycle, fifo)
      const view = locks.filter((lock) => cycle.some((wait) => wait.lock === lock)).reverse()
      expect(findCycles(view, fifo).map((same) => chooseVictim(same, fifo))).toEqual([victim])
      const willing = members.filter(({ onDeadlock }) => onDeadlock === 'reject')
      const sufficient = willing.filter((removed) => {
        const rest = view.map((lock) => ({
          ...lock,
          waiters: lock.waiters.filter((waiter) => waiter !== removed),
        }))
        return neverGranted(rest, fifo, members).length === 0
      })
      expect([sufficient, willing, [undefined]].find(({ length }) => length > 0)).toContain(victim)
    }
  })
  await fc.assert(property, { numRuns, seed: seed(import.meta.url) })
})

it('handles a cycle of 10,000 locks', () => {
  const locks = Array.from({ length: 10_000 }, (_, index): LockReport => {
    const held = { name: `l${(index + 1) % 10_000}`, identity: 'h' }
    const waiters = [{ identity: 'w', permits: 1, about: {}, holds: [held] }]
    return {
      name: `l${index}`,
      kind: 'mutex',
      capacity: 1,
      holders: [holder('h', 1)],
      waiters,
      waiting: 1,
    }
  })
  expect(findCycles(locks, true).map(({ length }) => length)).toEqual([10_000])
})
