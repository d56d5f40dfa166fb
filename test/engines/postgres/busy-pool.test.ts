import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from 'holdfast'
import { postgres } from 'holdfast/postgres'
import { describe, expect, it, onTestFinished } from 'vitest'
import { systemClock } from '../../../src/system/clock.ts'
import { acquire, queueEntry, renew } from '../../../src/testing/contract/steps.ts'
import { inStallWindow } from '../../support/timing.ts'
import { until } from '../../support/until.ts'
import { databases } from './databases.ts'
import { interceptedPool } from './intercepted-pool.ts'
import { HOUR_MS, nowUs } from './recovery/helpers.ts'
import { behindSlowRelay } from './slow-relay.ts'

/** An engine with one lease, whose next `count` statements wait until `resume` is called. */
async function openDelayed(url: string, count: number) {
  const sent: string[] = []
  let resume = (): void => {}
  const gate = new Promise<void>((resolve) => {
    resume = resolve
  })
  let isDelaying = false
  let offsetMs = 0
  const pool = interceptedPool(url, async (text, send) => {
    if (isDelaying && sent.push(text) <= count) await gate
    return await send()
  })
  const clock = { ...systemClock, now: () => systemClock.now() + offsetMs }
  const engine = postgres(pool, { clock, commandTimeoutMs: 60_000, direct: false })
  onTestFinished(() => engine.close())
  const held = queueEntry('held')
  await acquire(engine, held)
  isDelaying = true
  return { engine, held, sent, resume, advanceClock: (ms: number) => (offsetMs += ms) }
}

describe("Holdfast's busy connections", { tags: ['postgresql'] }, () => {
  const { database } = databases()

  it('keep a lease and grant a free lock while each statement waits 1.4 s', () =>
    inStallWindow(500, async () => {
      const relay = await behindSlowRelay((await database('busy'))())
      await using holdfast = await connect(relay.url)
      const lease = await holdfast.mutex('leader').acquire({ ttlMs: 6000 })
      relay.delay = () => sleep(1400)
      const [result] = await Promise.all([
        holdfast.mutex('free').run(() => 'granted'),
        // Past the original deadline, only a renewal can have kept the lease.
        sleep(lease.remainingMs + 100),
      ])
      expect(result).toBe('granted')
      expect(lease.held).toBe(true)
      relay.delay = undefined
      expect((await holdfast.list()).names).toEqual(['leader'])
    }))

  it('send an acquire after earlier reads, and start its deadline when it is sent', async () => {
    const url = (await database('queued'))()
    const { engine, sent, resume, advanceClock } = await openDelayed(url, 4)
    const startUs = await nowUs(url)
    const reads = Array.from({ length: 20 }, () => engine.list({ prefix: '', limit: 10 }))
    const granted = acquire(engine, queueEntry('free'))
    // The acquire is queued at the end of this tick.
    await new Promise((resolve) => process.nextTick(resolve))
    advanceClock(HOUR_MS)
    resume()
    await Promise.all([granted, ...reads])
    const deadline = sent
      .find((text) => text.includes('acquire_1'))
      ?.match(/(\d+)'\)/)
      ?.at(1)
    expect.soft(Number(deadline)).toBeGreaterThan(startUs + (HOUR_MS / 2) * 1000)
    expect(sent[20]).toContain('acquire_1')
  })

  it('send a renewal while all other statements wait', async () => {
    const { engine, held, sent, resume } = await openDelayed((await database('renewal'))(), 4)
    const reads = Array.from({ length: 20 }, () => engine.list({ prefix: '', limit: 10 }))
    await until(() => sent.length === 4, { what: 'four statements' })
    expect(await renew(engine, held)).toMatchObject({ state: 'held' })
    expect(sent).toHaveLength(5)
    resume()
    await Promise.all(reads)
  })

  it.each([2, 102])(
    'report the one held lease among %i when the reply arrives after the timeout',
    (count) =>
      inStallWindow(500, async (scale) => {
        const relay = await behindSlowRelay((await database('late'))())
        await using holdfast = await connect(relay.url, { commandTimeoutMs: 1000 * scale })
        const { engine } = holdfast
        const held = queueEntry('held', { ttlMs: 60_000 })
        await acquire(engine, held)
        const absent = Array.from({ length: count - 1 }, (_, at) => queueEntry(`absent ${at}`))
        const { promise: turn, resolve: deliver } = Promise.withResolvers<void>()
        relay.delay = (text) => (text.includes('held') ? turn : undefined)
        // Only a statement that follows another timeout keeps its connection.
        await expect(engine.inspect('held')).rejects.toThrow('no reply')
        const confirmed: number[] = []
        await Promise.allSettled([
          engine.renew([...absent, held], (index, { state }) => {
            if (state === 'held') confirmed.push(index)
          }),
        ])
        expect(confirmed).toEqual([])
        deliver()
        await until(() => confirmed.length > 0, { what: 'the late reply' })
        expect(confirmed).toEqual([count - 1])
      }),
  )
})
