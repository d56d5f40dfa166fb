import { queueEntry } from 'holdfast/testing'
import { afterEach, describe, expect, it } from 'vitest'
import type { Engine, QueueEntry, Waiting } from '../../../src/core/contract/engine.ts'
import { Machine, scratch } from './support.ts'

const engines: Engine[] = []

afterEach(async () => {
  for (const engine of engines.splice(0)) await engine.close()
})

/** Three processes of one machine, whose time stands still. */
function three(path: string): { machine: Machine; processes: readonly [Engine, Engine, Engine] } {
  const machine = new Machine()
  const processes = [machine.engine(path), machine.engine(path), machine.engine(path)] as const
  engines.push(...processes)
  return { machine, processes }
}

const enter = (engine: Engine, asked: QueueEntry) => engine.acquire({ ...asked, wait: true })
const news = (engine: Engine, asked: QueueEntry) => engine.wait(asked, new AbortController().signal)
const mutex = { kind: 'mutex', capacity: 1 } as const
const semaphore = { kind: 'semaphore', capacity: 2 } as const

describe.each([mutex, semaphore])('the second in the line of a $kind', (shape) => {
  const asked = (details: Partial<QueueEntry> = {}) =>
    queueEntry('a', { shape, permits: shape.capacity, waitTtlMs: 600_000, ...details })

  it('learns that it is the first when the first gives up', async () => {
    using files = scratch()
    const { processes } = three(files.path)
    const [holder, front, second] = processes
    const places = [asked({ minHoldMs: 300 }), asked(), asked()] as const
    await enter(holder, places[0])
    await holder.release(places[0])
    await enter(front, places[1])
    expect(await enter(second, places[2])).toMatchObject({ state: 'waiting', ahead: 1 })
    await front.release(places[1])
    expect(await news(second, places[2])).toMatchObject({ state: 'waiting', lookMs: 0 })
    const [found] = await second.renew([places[2]])
    expect(found).toMatchObject({ state: 'waiting', ahead: 0 })
    expect((found as Waiting).lookMs).toBeLessThanOrEqual(300)
  })

  it.each([
    ['minHoldMs', { minHoldMs: 60_000, lockDelayMs: 0 }],
    ['lockDelayMs', { ttlMs: 1_000, lockDelayMs: 59_000 }],
  ])('looks when a %s is over and the first is stopped', async (_, details) => {
    using files = scratch()
    const { machine, processes } = three(files.path)
    const [holder, front, second] = processes
    const places = [asked(details), asked(), asked()] as const
    await enter(holder, places[0])
    await machine.clock.advance(1_000)
    if (details.lockDelayMs === 0) await holder.release(places[0])
    // From here on the first does nothing.
    await enter(front, places[1])
    await enter(second, places[2])
    await machine.clock.advance(59_001)
    expect(await news(second, places[2])).toMatchObject({ state: 'waiting', lookMs: 0 })
  })
})
