import { connect } from 'holdfast'
import pg from 'pg'
import { describe, expect, it } from 'vitest'
import { startPostgres } from '../../support/postgres.ts'
import { until } from '../../support/until.ts'

const TTL_MS = 3000

/** Asks a server one thing. */
async function ask(url: string, text: string): Promise<readonly unknown[]> {
  const client = new pg.Client(url)
  await client.connect()
  try {
    return (await client.query({ text, rowMode: 'array' })).rows.flat()
  } finally {
    await client.end()
  }
}

describe('after a loss of the locks', { tags: ['postgresql'] }, () => {
  it.each(['mutex', 'semaphore'])(
    'lets nobody in at a %s before every lost lease is over',
    async (kind) => {
      await using server = await startPostgres()
      const holdfast = await connect(server.url, { ttlMs: TTL_MS })
      const lockOf = (name: string) =>
        kind === 'mutex' ? holdfast.mutex(name) : holdfast.semaphore(name, { capacity: 2 })
      const lease = await lockOf('job').acquire({ renew: false })
      await server.stop('crash')
      await server.start()
      // Nobody was ever granted this one, but that is lost as well.
      for (const name of ['job', 'another']) expect(await lockOf(name).tryAcquire()).toBeNull()
      const next = await lockOf('job').acquire({ timeoutMs: 30_000 })
      expect(lease.held).toBe(false)
      expect(next.fence).toBeGreaterThan(lease.fence)
      await next.release()
      await holdfast.close()
    },
  )

  it.each(['mutex', 'semaphore'])(
    'waits for no minimum hold, such as a day at a %s',
    async (kind) => {
      await using server = await startPostgres()
      const holdfast = await connect(server.url, { ttlMs: TTL_MS })
      const options = { minHoldMs: 86_400_000 }
      const lock =
        kind === 'mutex'
          ? holdfast.mutex('daily', options)
          : holdfast.semaphore('daily', { ...options, capacity: 1 })
      await lock.run(() => undefined)
      await server.stop('crash')
      await server.start()
      await holdfast.mutex('another').run(() => undefined, { timeoutMs: 20_000 })
      await lock.run(() => undefined, { timeoutMs: 0 })
      await holdfast.close()
    },
  )

  it('lets nobody in behind a call that came too late', async () => {
    await using server = await startPostgres()
    const holdfast = await connect(server.url, { ttlMs: TTL_MS })
    const lease = await holdfast.mutex('job').acquire({ renew: false })
    await server.stop('crash')
    await server.start()
    // By now the server knows that it has lost something.
    expect(await holdfast.mutex('another').tryAcquire()).toBeNull()
    // As a request that was on its way for longer than its caller waited.
    const late = ['job', 'mutex', 1, 1, 'a', 1, 1, 1, 0, 0, '', 0, 0, '', 0, 1].join('\u0001;')
    expect(await ask(server.url, `SELECT holdfast.acquire_1('${late}')`)).toEqual([
      expect.stringMatching(/^late/),
    ])
    expect(await holdfast.mutex('job').tryAcquire()).toBeNull()
    const next = await holdfast.mutex('job').acquire({ timeoutMs: 30_000 })
    expect(lease.held).toBe(false)
    expect(next.fence).toBeGreaterThan(lease.fence)
    await next.release()
    await holdfast.close()
  })

  it('goes on with larger fences after one crash upon another', async () => {
    await using server = await startPostgres()
    const holdfast = await connect(server.url, { ttlMs: TTL_MS })
    const fences: number[] = []
    for (let crashes = 0; crashes < 3; crashes++) {
      // Nobody waits for what is lost: only the fences count here.
      const lease = await holdfast.mutex('job').tryAcquire()
      await (lease?.release() ?? holdfast.forceRelease('job'))
      for (let turns = 0; turns < 3; turns++) {
        await holdfast.mutex('job').run(({ fence }) => fences.push(fence))
      }
      await server.stop('crash')
      await server.start()
    }
    expect(fences).toEqual([...new Set(fences)].sort((a, b) => a - b))
    await holdfast.close()
  })

  it('waits as long where the locks are lost once more meanwhile', async () => {
    await using server = await startPostgres()
    const holdfast = await connect(server.url, { ttlMs: TTL_MS })
    await holdfast.mutex('job').run(() => undefined)
    // A replica was promoted that was 50 s behind, while leases of a minute were in use.
    await ask(
      server.url,
      `UPDATE holdfast.meta SET longest_us = 60000000, used_until_us = used_until_us - 80000000`,
    )
    const ends: number[] = []
    for (let losses = 0; losses < 2; losses++) {
      await ask(
        server.url,
        'TRUNCATE holdfast.epoch, holdfast.lock, holdfast.holder, holdfast.waiter',
      )
      expect(await holdfast.mutex('job').tryAcquire()).toBeNull()
      ends.push(
        ...(await ask(server.url, 'SELECT closed_until_us FROM holdfast.epoch')).map(Number),
      )
    }
    expect(ends[1]).toBeGreaterThanOrEqual(ends[0] ?? Number.POSITIVE_INFINITY)
    await holdfast.close()
  })

  it('loses nothing in a restart in order, and waits for nobody after a pause', async () => {
    await using server = await startPostgres()
    const holdfast = await connect(server.url, { ttlMs: 20_000 })
    const lease = await holdfast.mutex('job').acquire()
    await server.stop('in order')
    await server.start()
    await lease.renew()
    expect(await lease.release()).toBe(true)
    // As if nothing had been locked for minutes before the crash.
    await ask(
      server.url,
      'UPDATE holdfast.meta SET used_until_us = used_until_us - 200000000, older_until_us = 0',
    )
    await server.stop('crash')
    await server.start()
    await holdfast.mutex('job').run(() => undefined, { timeoutMs: 0 })
    await holdfast.close()
  })

  it('lets nobody in on a promoted replica before every lost lease is over', async () => {
    await using primary = await startPostgres()
    await using replica = await startPostgres({ replicaOf: primary })
    const before = await connect(primary.url, { ttlMs: TTL_MS })
    const lease = await before.mutex('job').acquire({ renew: false })
    const [position] = await ask(primary.url, 'SELECT pg_current_wal_flush_lsn()')
    await until(
      async () =>
        (
          await ask(replica.url, `SELECT pg_last_wal_replay_lsn() >= '${String(position)}'`)
        ).includes(true),
      { what: 'the replica to have followed' },
    )
    await expect(connect(replica.url)).rejects.toThrow(/the server is a replica/)
    await primary.stop('crash')
    await ask(replica.url, 'SELECT pg_promote()')
    const after = await connect(replica.url, { ttlMs: TTL_MS })
    expect(await after.mutex('job').tryAcquire()).toBeNull()
    const next = await after.mutex('job').acquire({ timeoutMs: 30_000 })
    expect(lease.held).toBe(false)
    expect(next.fence).toBeGreaterThan(lease.fence)
    await next.release()
    await Promise.all([before.close(), after.close()])
  })
})
