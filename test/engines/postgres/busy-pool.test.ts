import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from 'holdfast'
import { postgres, postgresSchema } from 'holdfast/postgres'
import pg from 'pg'
import { describe, expect, it } from 'vitest'
import { acquire, queueEntry } from '../../../src/testing/contract/steps.ts'
import { until } from '../../support/until.ts'
import { databases } from './databases.ts'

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

  it.each([2, 102])('reports the held lease among %i after a timeout', async (count) => {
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
  })
})
