import { Socket } from 'node:net'
import { connect, createHoldfast } from 'holdfast'
import { postgres } from 'holdfast/postgres'
import pg from 'pg'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { enqueue, freshName, queueEntry } from '../../../src/testing/contract/steps.ts'
import { startPgBouncer } from '../../support/servers/postgres.ts'
import { until } from '../../support/until.ts'
import { databases, findingsOf, handOver, IS_LISTENER_LOCK } from './databases.ts'
import { interceptedPool } from './intercepted-pool.ts'

describe('grant notifications on PostgreSQL', { tags: ['postgresql'] }, () => {
  const cluster = databases()
  const { database, listeners } = cluster

  it('shares one LISTEN connection among all engines that use the same pool', async () => {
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
    const areQueued = async () => (await holdfast.inspect('a'))?.waiting === 12
    await until(areQueued, { what: '12 waiters' })
    await until(async () => (await listening()) === 1, { what: 'a LISTEN connection' })
    await lease.release()
    await requests
    await until(async () => (await listening()) === 0, { what: 'the end of that connection' })
    await holdfast.close()
    await pool.end()
  })

  it.each([
    ['a URL', undefined, 30_000],
    ['a pool', {}, 30_000],
    ['a pool with the default delay', { keepAliveInitialDelayMillis: 0 }, 30_000],
    ['a pool with its own delay', { keepAliveInitialDelayMillis: 5000 }, 5000],
  ])('keeps the LISTEN connection of %s alive behind NAT', async (_, options, delayMs) => {
    const url = await database('keep_alive')
    const setKeepAlive = vi.spyOn(Socket.prototype, 'setKeepAlive')
    onTestFinished(() => setKeepAlive.mockRestore())
    const pool = new pg.Pool({ connectionString: url(), ...options })
    onTestFinished(() => pool.end())
    await using holdfast = await connect(options ? pool : url())
    await handOver(holdfast)
    await until(async () => (await listeners(url)) === 1, { what: 'a LISTEN connection' })
    const { rows } = await cluster.owner.query(`SELECT client_port FROM pg_stat_activity
      JOIN pg_locks USING (pid) WHERE datname = '${url.databaseName}' AND ${IS_LISTENER_LOCK}`)
    const { contexts, calls } = setKeepAlive.mock
    const isListener = (index: number) =>
      (contexts[index] as Socket).localPort === rows[0].client_port
    expect(calls.filter((_call, index) => isListener(index))).toEqual([[true, delayMs]])
  })

  it('notifies a waiter of its grant even if its retry failed in the meantime', async () => {
    const url = await database('refused')
    const pool = new pg.Pool({ connectionString: url() })
    let refuses = false
    const refusing = interceptedPool(url(), async (text, send) => {
      if (!refuses || !text.includes('holdfast.acquire_1')) return await send()
      throw Object.assign(new Error('read-only transaction'), { code: '25006' })
    })
    const [one, other] = [postgres(pool), postgres(refusing)]
    const name = freshName()
    const [holder, waiter] = [queueEntry(name), queueEntry(name)]
    await one.acquire({ ...holder, wait: false })
    // The queue entry gets its channel once the LISTEN connection is open.
    const { ticket } = await enqueue(other, waiter)
    const notification = other.wait(waiter, new AbortController().signal)
    refuses = true
    await expect(other.acquire({ ...waiter, wait: true, ticket })).rejects.toThrow('read-only')
    refuses = false
    await one.release(holder)
    expect(await notification).toMatchObject({ state: expect.stringMatching(/held|waiting/) })
    await Promise.all([one.close(), other.close()])
    await pool.end()
  })

  it('rechecks a waiter that was enqueued before the LISTEN connection was open', async () => {
    const url = await database('early')
    const [first, late] = [queueEntry(freshName()), queueEntry(freshName())]
    let resume = (): void => undefined
    const resumed = new Promise<void>((resolve) => {
      resume = resolve
    })
    const pool = interceptedPool(url(), async (text, send) => {
      const reply = await send()
      if (text.includes(late.identity)) await resumed
      return reply
    })
    const engine = postgres(pool, { commandTimeoutMs: 30_000 })
    for (const { name } of [first, late]) await engine.acquire({ ...queueEntry(name), wait: false })
    const lateStatus = enqueue(engine, late)
    // Otherwise the two would share a statement.
    await until(async () => (await engine.inspect(late.name))?.waiting === 1, { what: 'a waiter' })
    await enqueue(engine, first)
    const { signal } = new AbortController()
    // The waiter is woken once the LISTEN connection is open.
    expect(await engine.wait(first, signal)).toMatchObject({ state: 'waiting' })
    resume()
    expect(await lateStatus).toMatchObject({ state: 'waiting' })
    expect(await engine.wait(late, signal)).toMatchObject({ state: 'waiting' })
    await engine.close()
  })

  it('keeps FIFO order for a waiter that listens on the wrong database, and warns', async () => {
    const [target, elsewhere] = [await database('here'), await database('elsewhere')]
    const right = await connect(target())
    const astray = await connect(target(), { direct: elsewhere() })
    const warm = await right.mutex('warm').acquire()
    const waiting = astray.mutex('warm').acquire()
    const isFound = async () => (await findingsOf(astray))[0]?.seen.includes('a different server')
    await until(async () => (await isFound()) === true, { what: 'a misdirected connection' })
    await warm.release()
    await (await waiting).release()

    const lease = await right.mutex('a').acquire()
    const served: string[] = []
    const waits: Promise<unknown>[] = []
    for (const [name, one] of Object.entries({ astray, right })) {
      waits.push(one.mutex('a').run(async () => served.push(name)))
      const length = waits.length
      const isQueued = async () => (await right.inspect('a'))?.waiting === length
      await until(isQueued, { what: `${length} waiters` })
    }
    await lease.release()
    await Promise.all(waits)
    expect(served).toEqual(['astray', 'right'])
    expect(await findingsOf(astray)).toMatchObject([
      { code: 'not-listening', seen: expect.stringContaining('a different server or database') },
    ])
    await Promise.all([astray.close(), right.close()])
  })

  it('reports why the LISTEN connection failed', async () => {
    const url = await database('deaf')
    const holdfast = await connect(url(), { direct: `${url()}_missing` })
    const isFound = async () =>
      (await findingsOf(holdfast))[0]?.seen.endsWith(
        `failed: database "${url.databaseName}_missing" does not exist.`,
      )
    await until(async () => (await isFound()) === true, { what: 'the reason' })
    await holdfast.close()
  })

  it('listens through a pooler in session mode, and polls in transaction mode', {
    tags: ['pgbouncer'],
  }, async () => {
    const findings = { transaction: ['not-listening'], session: [] }
    for (const mode of ['transaction', 'session'] as const) {
      await using pooler = await startPgBouncer(cluster.server, mode)
      const holdfast = await connect(pooler.url)
      expect((await findingsOf(holdfast)).map(({ code }) => code)).toEqual(findings[mode])
      await handOver(holdfast)
      await holdfast.close()
    }
  })
})
