import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from 'holdfast'
import { postgres, postgresSchema } from 'holdfast/postgres'
import pg from 'pg'
import { describe, expect, it, onTestFinished } from 'vitest'
import { systemClock } from '../../../src/system/clock.ts'
import { acquire, queueEntry, renew } from '../../../src/testing/contract/steps.ts'
import { until } from '../../support/until.ts'
import { databases } from './databases.ts'
import { HOUR_MS, nowUs } from './recovery/helpers.ts'

/** An engine with one lease, whose next `count` statements wait until `resume` is called. */
async function openDelayed(url: string, count: number) {
  const pool = new pg.Pool({ connectionString: url })
  const sent: string[] = []
  let resume = (): void => {}
  const gate = new Promise<void>((resolve) => {
    resume = resolve
  })
  let isDelaying = false
  let offsetMs = 0
  const query = async (text: string, values: string[]): Promise<unknown> => {
    if (isDelaying && sent.push(text) <= count) await gate
    return await pool.query(text, values)
  }
  const clock = { ...systemClock, now: () => systemClock.now() + offsetMs }
  const engine = postgres({ query }, { clock, commandTimeoutMs: 60_000 })
  onTestFinished(async () => {
    await engine.close()
    await pool.end()
  })
  const held = queueEntry('held')
  await acquire(engine, held)
  isDelaying = true
  return { engine, held, sent, resume, advanceClock: (ms: number) => (offsetMs += ms) }
}

describe('a busy shared pool', { tags: ['postgresql'] }, () => {
  const { database } = databases()

  it.concurrent.each(['pool', 'custom'])(
    'keeps a lease and grants a free lock while each statement waits 1.4 s: %s',
    async (kind) => {
      const url = await database('busy')
      const pool = new pg.Pool({ connectionString: url(), max: 1 })
      const query = (text: string, values: string[]): Promise<unknown> => pool.query(text, values)
      const holdfast = await connect(kind === 'pool' ? pool : { query })
      const lease = await holdfast.mutex('leader').acquire({ ttlMs: 6000 })
      let isBusy = true
      const load = Array.from({ length: 14 }, async () => {
        while (isBusy) await pool.query('SELECT pg_sleep(0.1)')
      })
      try {
        const [result] = await Promise.all([
          holdfast.mutex('free').run(() => 'granted'),
          // Past the original deadline, only a renewal can have kept the lease.
          sleep(lease.remainingMs + 100),
        ])
        expect(result).toBe('granted')
        expect(lease.held).toBe(true)
      } finally {
        isBusy = false
        await Promise.all(load)
      }
      expect((await holdfast.list()).names).toEqual(['leader'])
      await holdfast.close()
      await pool.end()
    },
  )

  it.each(['pool', 'custom'])(
    "sends a whole burst of calls to the pool's queue: %s",
    async (kind) => {
      const pool = new pg.Pool({ connectionString: (await database('burst'))(), max: 1 })
      const query = (text: string, values: string[]): Promise<unknown> => pool.query(text, values)
      const engine = postgres(kind === 'pool' ? pool : { query }, { commandTimeoutMs: 60_000 })
      const read = async () => (await engine.records?.read('result', 'a'))?.value
      await read()
      const connection = await pool.connect()
      const reads = Promise.all(Array.from({ length: 20 }, read))
      try {
        await until(() => pool.waitingCount === 20, { what: 'every read to wait for a connection' })
      } finally {
        connection.release()
      }
      expect(await reads).toEqual(Array(20).fill(null))
      await engine.close()
      await pool.end()
    },
  )

  it('sends an acquire after earlier reads, and starts its deadline when it is sent', async () => {
    const url = (await database('queued'))()
    const { engine, sent, resume, advanceClock } = await openDelayed(url, 4)
    const startUs = await nowUs(url)
    const reads = Array.from({ length: 20 }, () => engine.inspect('held'))
    const granted = acquire(engine, queueEntry('free'))
    // The acquire is queued at the end of this tick, before a timer can let it overflow.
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

  it('queues a renewal in the pool while all other statements wait there', async () => {
    const { engine, held, sent, resume } = await openDelayed((await database('renewal'))(), 5)
    const waiting = [...[1, 2, 3, 4].map(() => engine.inspect('held')), renew(engine, held)]
    await until(() => sent.length === 5, { what: 'five statements' })
    expect(await renew(engine, held)).toMatchObject({ state: 'held' })
    resume()
    await Promise.all(waiting)
  })

  it.each([2, 102])(
    'reports the one held lease among %i when the reply arrives after the timeout',
    async (count) => {
      const url = await database('late')
      const pool = new pg.Pool({ connectionString: url(), max: 1 })
      await pool.query(postgresSchema())
      const engine = postgres(pool)
      const held = queueEntry('held', { ttlMs: 60_000 })
      await acquire(engine, held)
      const absent = Array.from({ length: count - 1 }, (_, index) => queueEntry(`absent ${index}`))
      const connection = await pool.connect()
      const confirmed: number[] = []
      await Promise.allSettled([
        engine.renew([...absent, held], (index, { state }) => {
          if (state === 'held') confirmed.push(index)
        }),
      ])
      expect(confirmed).toEqual([])
      connection.release()
      await until(() => confirmed.length > 0, { what: 'the late reply' })
      expect(confirmed).toEqual([count - 1])
      await engine.close()
      await pool.end()
    },
  )
})
