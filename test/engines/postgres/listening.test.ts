import { connect, createHoldfast } from 'holdfast'
import { postgres } from 'holdfast/postgres'
import pg from 'pg'
import { describe, expect, it } from 'vitest'
import { enqueue, freshName, queueEntry } from '../../../src/testing/contract/steps.ts'
import { startPgBouncer } from '../../support/postgres.ts'
import { until } from '../../support/until.ts'
import { databases, handOver } from './databases.ts'

describe('who waits in PostgreSQL', { tags: ['postgresql'] }, () => {
  const here = databases()
  const { database, listeners } = here

  it('listens on one connection for all that are made with one pool', async () => {
    const url = await database('requests')
    const pool = new pg.Pool({ connectionString: url() })
    const request = async () => {
      const holdfast = createHoldfast({ engine: postgres(pool) })
      await holdfast.mutex('a').run(async () => await pool.query('SELECT 1'))
      await holdfast.close()
    }
    const holdfast = createHoldfast({ engine: postgres(pool) })
    const lease = await holdfast.mutex('a').acquire()
    const requests = Promise.all(Array.from({ length: 12 }, request))
    const listening = () => listeners(url)
    const isLine = async () => (await holdfast.inspect('a'))?.waiting === 12
    await until(isLine, { what: 'a line of 12' })
    await until(async () => (await listening()) === 1, { what: 'a connection that listens' })
    await lease.release()
    await requests
    await until(async () => (await listening()) === 0, { what: 'the end of that connection' })
    await holdfast.close()
    await pool.end()
  })

  it('tells a waiter of its grant that was refused meanwhile', async () => {
    const url = await database('refused')
    const pool = new pg.Pool({ connectionString: url() })
    let refuses = false
    const query = async (text: string, values?: unknown[]) => {
      if (!refuses) return await pool.query(text, values)
      throw Object.assign(new Error('read-only transaction'), { code: '25006' })
    }
    const [one, other] = [postgres(pool), postgres({ query }, { direct: url() })]
    const name = freshName()
    const [holder, waiter] = [queueEntry(name), queueEntry(name)]
    await one.acquire({ ...holder, wait: false })
    // The line learns the channel once the connection that listens is there.
    const { ticket } = await enqueue(other, waiter)
    const news = other.wait(waiter, new AbortController().signal)
    refuses = true
    await expect(other.acquire({ ...waiter, wait: true, ticket })).rejects.toThrow('read-only')
    refuses = false
    await one.release(holder)
    expect(await news).toMatchObject({ state: expect.stringMatching(/held|waiting/) })
    await Promise.all([one.close(), other.close()])
    await pool.end()
  })

  it('looks again for a place that was asked for before the process heard', async () => {
    const url = await database('early')
    const pool = new pg.Pool({ connectionString: url() })
    const [first, late] = [queueEntry(freshName()), queueEntry(freshName())]
    let hears = (): void => undefined
    const heard = new Promise<void>((resolve) => {
      hears = resolve
    })
    const query = async (text: string, values: string[]) => {
      const answer = await pool.query(text, values)
      if (text.includes(late.identity)) await heard
      return answer
    }
    const engine = postgres({ query }, { direct: url() })
    for (const { name } of [first, late]) await engine.acquire({ ...queueEntry(name), wait: false })
    const standing = enqueue(engine, late)
    // Otherwise the two would share a statement.
    await until(async () => (await engine.inspect(late.name))?.waiting === 1, { what: 'a waiter' })
    await enqueue(engine, first)
    const { signal } = new AbortController()
    // It is told once the connection that listens is there.
    expect(await engine.wait(first, signal)).toMatchObject({ state: 'waiting' })
    hears()
    expect(await standing).toMatchObject({ state: 'waiting' })
    expect(await engine.wait(late, signal)).toMatchObject({ state: 'waiting' })
    await engine.close()
    await pool.end()
  })

  it('serves in its turn who listens at another database, and tells', async () => {
    const [here, elsewhere] = [await database('here'), await database('elsewhere')]
    const right = await connect(here())
    const astray = await connect(here(), { direct: elsewhere() })
    const warm = await right.mutex('warm').acquire()
    const waiting = astray.mutex('warm').acquire()
    const isFound = async () => (await astray.diagnose())[0]?.seen.includes('a different server')
    await until(async () => (await isFound()) === true, { what: 'a misled connection' })
    await warm.release()
    await (await waiting).release()

    const lease = await right.mutex('a').acquire()
    const served: string[] = []
    const waits: Promise<unknown>[] = []
    for (const [name, one] of Object.entries({ astray, right })) {
      waits.push(one.mutex('a').run(async () => served.push(name)))
      const length = waits.length
      const isInLine = async () => (await right.inspect('a'))?.waiting === length
      await until(isInLine, { what: `a line of ${length}` })
    }
    await lease.release()
    await Promise.all(waits)
    expect(served).toEqual(['astray', 'right'])
    expect(await astray.diagnose()).toMatchObject([
      { code: 'not-listening', seen: expect.stringContaining('a different server or database') },
    ])
    await Promise.all([astray.close(), right.close()])
  })

  it('tells why no connection listens', async () => {
    const url = await database('deaf')
    const holdfast = await connect(url(), { direct: `${url()}_missing` })
    const isFound = async () =>
      (await holdfast.diagnose())[0]?.seen.endsWith(
        `failed: database "${url.called}_missing" does not exist.`,
      )
    await until(async () => (await isFound()) === true, { what: 'the reason' })
    await holdfast.close()
  })

  it('listens through a pooler that lets it', { tags: ['pgbouncer'] }, async () => {
    const findings = { transaction: ['not-listening'], session: [] }
    for (const mode of ['transaction', 'session'] as const) {
      await using pooler = await startPgBouncer(here.server, mode)
      const holdfast = await connect(pooler.url)
      expect((await holdfast.diagnose()).map(({ code }) => code)).toEqual(findings[mode])
      await handOver(holdfast)
      await holdfast.close()
    }
  })
})
