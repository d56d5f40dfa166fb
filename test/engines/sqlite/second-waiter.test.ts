import { queueEntry } from 'holdfast/testing'
import { afterEach, describe, expect, it } from 'vitest'
import type { Engine, QueueEntry, Waiting } from '../../../src/core/contract/engine.ts'
import { Machine, scratch } from './support.ts'

const engines: Engine[] = []

afterEach(async () => {
  for (const engine of engines.splice(0)) await engine.close()
})

/** Three engines on one simulated machine, whose clock is stopped. */
function threeEngines(path: string): {
  machine: Machine
  processes: readonly [Engine, Engine, Engine]
} {
  const machine = new Machine()
  const processes = [machine.engine(path), machine.engine(path), machine.engine(path)] as const
  engines.push(...processes)
  return { machine, processes }
}

const enqueue = (engine: Engine, entry: QueueEntry) => engine.acquire({ ...entry, wait: true })
const nextStatus = (engine: Engine, entry: QueueEntry) =>
  engine.wait(entry, new AbortController().signal)
const mutex = { kind: 'mutex', capacity: 1 } as const
const semaphore = { kind: 'semaphore', capacity: 2 } as const

describe.each([mutex, semaphore])('the second waiter of a $kind', (shape) => {
  const newEntry = (details: Partial<QueueEntry> = {}) =>
    queueEntry('a', { shape, permits: shape.capacity, waitTtlMs: 600_000, ...details })

  it('is notified that it is first when the first waiter gives up', async () => {
    using files = scratch()
    const { processes } = threeEngines(files.path)
    const [holder, front, second] = processes
    const entries = [newEntry({ minHoldMs: 300 }), newEntry(), newEntry()] as const
    await enqueue(holder, entries[0])
    await holder.release(entries[0])
    await enqueue(front, entries[1])
    expect(await enqueue(second, entries[2])).toMatchObject({ state: 'waiting', ahead: 1 })
    await front.release(entries[1])
    expect(await nextStatus(second, entries[2])).toMatchObject({ state: 'waiting', lookMs: 0 })
    const [found] = await second.renew([entries[2]])
    expect(found).toMatchObject({ state: 'waiting', ahead: 0 })
    expect((found as Waiting).lookMs).toBeLessThanOrEqual(300)
  })

  it.each([
    ['minHoldMs', { minHoldMs: 60_000, lockDelayMs: 0 }],
    ['lockDelayMs', { ttlMs: 1_000, lockDelayMs: 59_000 }],
  ])('checks the lock when %s ends, even if the first waiter is suspended', async (_, details) => {
    using files = scratch()
    const { machine, processes } = threeEngines(files.path)
    const [holder, front, second] = processes
    const entries = [newEntry(details), newEntry(), newEntry()] as const
    await enqueue(holder, entries[0])
    await machine.clock.advance(1_000)
    if (details.lockDelayMs === 0) await holder.release(entries[0])
    // From here on, the first waiter does nothing.
    await enqueue(front, entries[1])
    await enqueue(second, entries[2])
    await machine.clock.advance(59_001)
    expect(await nextStatus(second, entries[2])).toMatchObject({ state: 'waiting', lookMs: 0 })
  })
})
