import { describe, expect, it } from 'vitest'
import type { Engine } from '../core/contract/engine.ts'
import { MemoryStore, memory } from '../engines/memory/index.ts'
import { queueEntry } from './contract/steps.ts'
import { type Fault, faultyEngine } from './faulty-engine.ts'
import { SimulatedClock, seededRandom } from './time/simulated-clock.ts'

function setUp(...plan: Fault[]) {
  const clock = new SimulatedClock()
  const store = new MemoryStore({ clock })
  const faulty = faultyEngine(memory({ store }), { clock, random: seededRandom(1), plan })
  return { clock, faulty, healthy: memory({ store }) }
}

/** How a call ends, and how long it took in simulated time. */
async function outcome(clock: SimulatedClock, call: Promise<unknown>): Promise<string> {
  let ended: string | undefined
  const startedMs = clock.now()
  const end = (how: string) => {
    ended = `${how} after ${clock.now() - startedMs}`
  }
  call.then(
    () => end('answer'),
    (error: { code?: string; outcome?: string }) => end(`${error.code} ${error.outcome}`),
  )
  for (let round = 0; ended === undefined && round < 1_000; round++) await clock.advance(10)
  return ended ?? 'nothing'
}

const acquire = (engine: Engine, name = 'lock') =>
  engine.acquire({ ...queueEntry(name), wait: true })
const LOST = 'HOLDFAST_ENGINE_FAILED unknown after 1000'

describe('faultyEngine', () => {
  it('forwards every call if the plan is empty', async () => {
    const { clock, faulty } = setUp()
    const holder = queueEntry('lock')
    expect(await outcome(clock, acquire(faulty))).toBe('answer after 0')
    expect(await faulty.renew([holder])).toMatchObject([{ state: 'absent' }])
    expect(await faulty.list({ prefix: '', limit: 5 })).toEqual({ names: ['lock'] })
    expect(faulty.guarantees.fifo).toBe(true)
    await faulty.close()
    await expect(faulty.inspect('lock')).rejects.toMatchObject({ code: 'HOLDFAST_CLOSED' })
  })

  it('refuse: rejects a call with the outcome "none"', async () => {
    const { clock, faulty, healthy } = setUp({ refuse: 1 })
    expect(await outcome(clock, acquire(faulty))).toBe('HOLDFAST_ENGINE_FAILED none after 0')
    expect(await healthy.inspect('lock')).toBeNull()
  })

  it('loseRequest: times out without running the call', async () => {
    const { clock, faulty, healthy } = setUp({ loseRequest: 1 })
    expect(await outcome(clock, acquire(faulty))).toBe(LOST)
    expect(await healthy.inspect('lock')).toBeNull()
  })

  it('loseReply: runs the call, and then times out', async () => {
    const { clock, faulty, healthy } = setUp({ loseReply: 1, patienceMs: 250 })
    expect(await outcome(clock, acquire(faulty))).toBe('HOLDFAST_ENGINE_FAILED unknown after 250')
    expect((await healthy.inspect('lock'))?.holders).toHaveLength(1)
  })

  it('late: runs the call after it has timed out', async () => {
    const { clock, faulty, healthy } = setUp({ late: 1, untilMs: 500 })
    expect(await outcome(clock, acquire(faulty))).toBe(LOST)
    expect(await healthy.inspect('lock')).toBeNull()
    await clock.advance(1_000)
    expect((await healthy.inspect('lock'))?.holders).toHaveLength(1)
  })

  it('duplicate: runs the call twice', async () => {
    const { faulty } = setUp({ duplicate: 1, operations: ['release'] })
    const holder = queueEntry('lock')
    await faulty.acquire({ ...holder, wait: true })
    expect(await faulty.release(holder)).toBe(false)
  })

  it('unknown: reports the status of a renewed entry as unknown', async () => {
    const { faulty } = setUp({ unknown: 1 })
    const holder = queueEntry('lock')
    await faulty.acquire({ ...holder, wait: true })
    expect(await faulty.renew([holder])).toMatchObject([
      { state: 'unknown', error: { code: 'HOLDFAST_ENGINE_FAILED' } },
    ])
  })

  it('delayMs: delays the call', async () => {
    const { clock, faulty } = setUp({ delayMs: 100 })
    const took = Number((await outcome(clock, acquire(faulty))).split(' ').at(-1))
    expect(took).toBeGreaterThan(0)
    expect(took).toBeLessThanOrEqual(200)
  })

  it('drops a notification, so that only a poll discovers the grant', async () => {
    const { clock, faulty, healthy } = setUp({ loseRequest: 1, operations: ['push'] })
    const [holder, waiter] = [queueEntry('lock'), queueEntry('lock')]
    await healthy.acquire({ ...holder, wait: true })
    await faulty.acquire({ ...waiter, wait: true })
    const [enough, over] = [new AbortController(), AbortSignal.abort('over')]
    const notification = faulty.wait(waiter, enough.signal)
    await healthy.release(holder)
    expect(await outcome(clock, notification)).toBe('nothing')
    expect(await faulty.renew([waiter])).toMatchObject([{ state: 'held' }])
    enough.abort('enough')
    await expect(notification).rejects.toBe('enough')
    await expect(faulty.wait(waiter, over)).rejects.toBe('over')
  })

  it('injects a fault only in its time range and for its operations', async () => {
    const { clock, faulty } = setUp({
      fromMs: 100,
      untilMs: 200,
      operations: ['acquire'],
      refuse: 1,
    })
    expect(await outcome(clock, acquire(faulty, 'a'))).toBe('answer after 0')
    await clock.advance(100 - clock.now())
    expect(await outcome(clock, acquire(faulty, 'b'))).toContain('none')
    expect(await outcome(clock, faulty.inspect('b'))).toBe('answer after 0')
    await clock.advance(200 - clock.now())
    expect(await outcome(clock, acquire(faulty, 'c'))).toBe('answer after 0')
  })
})
