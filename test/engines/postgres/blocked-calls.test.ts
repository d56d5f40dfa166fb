import { connect, createHoldfast } from 'holdfast'
import { postgres, postgresSchema } from 'holdfast/postgres'
import { withTimeWindows } from 'holdfast/testing'
import pg from 'pg'
import { describe, expect, it } from 'vitest'
import { joinFields } from '../../../src/engines/postgres/protocol.ts'
import { enqueue, freshName, queueEntry } from '../../../src/testing/contract/steps.ts'
import { inStallWindow } from '../../support/timing.ts'
import { until } from '../../support/until.ts'
import { databases } from './databases.ts'
import { interceptedPool } from './intercepted-pool.ts'
import { sql } from './recovery/helpers.ts'

describe('blocked and late calls on PostgreSQL', { tags: ['postgresql'] }, () => {
  const cluster = databases()
  const { database } = cluster

  it('acquires nothing for a first call that timed out in the queue of a pooler', async () => {
    const url = await database('late')
    const waiting: string[] = []
    const pool = interceptedPool(url(), (text, send) =>
      text.includes('holdfast.acquire_1(E') ? new Promise(() => waiting.push(text)) : send(),
    )
    const engine = postgres(pool)
    await pool.query(postgresSchema())
    const claim = queueEntry(freshName())
    await expect(enqueue(engine, claim)).rejects.toThrow(/no reply within 1000 ms/)
    const end = performance.now() + 1000
    await until(() => performance.now() > end, { what: 'the request to be late' })
    expect(waiting).toHaveLength(1)
    expect(await sql(url(), waiting.join())).toMatch(/^=late/)
    expect(await engine.inspect(claim.name)).toBeNull()
    await engine.close()
  })

  it('leaves a new lock free if the call timed out during a slow disk write', async () => {
    const url = await database('disk')
    let releases = 0
    const pool = interceptedPool(url(), async (text, send) => {
      const reply = await send()
      if (text.includes('holdfast.release_1(E')) releases += 1
      return reply
    })
    await pool.query(`${postgresSchema()} SELECT holdfast.verify_1()`)
    const holdfast = createHoldfast({ engine: postgres(pool, { commandTimeoutMs: 1000 }) })
    const admin = new pg.Client(url())
    await admin.connect()
    // Like a slow disk, this trigger delays the call beyond the reach of lock_timeout.
    await admin.query(`CREATE TABLE slow_disk AS SELECT 1;
      CREATE FUNCTION flush() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN
        WHILE EXISTS (SELECT 1 FROM slow_disk) LOOP PERFORM pg_sleep(0.01); END LOOP;
        RETURN NEW;
      END$$;
      CREATE TRIGGER flush BEFORE INSERT ON holdfast.long_lease FOR EACH ROW EXECUTE FUNCTION flush()`)
    const acquiring = holdfast.mutex('a').acquire({ ttlMs: 600_000, timeoutMs: 1100 })
    await expect(acquiring).rejects.toThrow(/no reply/)
    // The release finds nothing, because the lock's row is not committed yet.
    await until(() => releases > 0, { what: 'a release' })
    await admin.query('DELETE FROM slow_disk')
    const rowExists = async () =>
      (await admin.query("SELECT 1 FROM holdfast.lock WHERE name = 'a'")).rows.length > 0
    await until(rowExists, { what: 'the end of the call' })
    await until(async () => (await holdfast.inspect('a')) === null, { what: 'a free lock' })
    await holdfast.close()
    await admin.end()
  })

  it.each(['free', 'taken'])(
    'changes nothing if a call reaches a %s lock after its deadline',
    async (state) => {
      const url = await database(state)
      const holdfast = await connect(url())
      const lease = await holdfast.mutex('a').acquire()
      if (state === 'free') await lease.release()
      const [admin, caller] = [new pg.Client(url()), new pg.Client(url())] as const
      await Promise.all([admin.connect(), caller.connect()])
      const now = async () => Number((await admin.query('SELECT holdfast.now_1()')).rows[0].now_1)
      await admin.query('BEGIN; SELECT 1 FROM holdfast.lock FOR UPDATE')
      const [ttlUs, waits, deadlineUs] = [
        5_000_000,
        state === 'taken' ? 1 : 0,
        (await now()) + 1_000_000,
      ]
      const times = [ttlUs, ttlUs, ttlUs, 0, 0]
      const parts = ['a', 'mutex', 1, 1, 'late', ...times, '', 0, waits, '', 0, deadlineUs]
      const reply = caller.query('SELECT holdfast.acquire_1($1) AS said', [joinFields(parts)])
      const isBlocked = async () => {
        const { rows } = await cluster.owner.query(`SELECT 1 FROM pg_stat_activity
        WHERE datname = '${url.databaseName}' AND wait_event_type = 'Lock'`)
        return rows.length > 0
      }
      await until(isBlocked, { what: 'the call to wait' })
      await until(async () => (await now()) > deadlineUs, { what: 'the call to be late' })
      await admin.query('COMMIT')
      expect((await reply).rows[0].said).toMatch(/^late/)
      expect(await holdfast.inspect('a')).toEqual(
        state === 'free' ? null : expect.objectContaining({ waiting: 0 }),
      )
      await Promise.all([holdfast.close(), admin.end(), caller.end()])
    },
  )

  it('lists the held locks while another transaction locks their rows', async () => {
    const url = await database('listed')
    const holdfast = await connect(url())
    const short = { ttlMs: 100, renew: false }
    const kept = { ...short, minHoldMs: 60_000 }
    await holdfast.mutex('over').acquire(short)
    await holdfast.mutex('kept').acquire(kept)
    await holdfast.semaphore('over together', { capacity: 2 }).acquire(short)
    const last = await holdfast.semaphore('kept together', { capacity: 2 }).acquire(kept)
    await until(() => !last.held, { what: 'the leases to expire' })
    const admin = new pg.Client(url())
    await admin.connect()
    await admin.query('BEGIN; SELECT 1 FROM holdfast.lock FOR UPDATE')
    const hasExpired = async () => (await holdfast.list()).names.length === 2
    await until(hasExpired, { what: 'two names' })
    expect((await holdfast.list()).names).toEqual(['kept', 'kept together'])
    await admin.query('COMMIT')
    expect((await holdfast.list()).names).toEqual(['kept', 'kept together'])
    await Promise.all([holdfast.close(), admin.end()])
  })

  it('leaves few blocked connections on the server while the tables are locked', async () => {
    const url = await database('locked')
    const admin = new pg.Client(url())
    await admin.connect()
    const waiting = async (): Promise<number> => {
      const { rows } =
        await cluster.owner.query(`SELECT count(*)::int AS waiting FROM pg_stat_activity
        WHERE datname = '${url.databaseName}' AND wait_event_type = 'Lock'`)
      return rows[0].waiting as number
    }
    // Simulates a migration whose other steps are slow.
    await admin.query(`BEGIN; ${postgresSchema()}`)
    // The server gives up after three quarters of the timeout.
    await inStallWindow(200, async (scale) => {
      const connecting = connect(url(), { commandTimeoutMs: 1000 * scale })
      await expect(connecting).rejects.toThrow(
        /another transaction, .* has locked the holdfast tables/,
      )
    })
    expect(await waiting()).toBeLessThan(2)
    await admin.query('COMMIT')

    const holdfast = await withTimeWindows(({ scale, openWindow }) =>
      openWindow(200 * scale)(() => connect(url(), { commandTimeoutMs: 200 * scale })),
    )
    await admin.query('BEGIN; LOCK TABLE holdfast.lock')
    const names = ['a', 'b', 'c', 'd', 'e']
    const all = names.map((name) => holdfast.mutex(name).acquire({ timeoutMs: 3000 }))
    await Promise.allSettled(all)
    expect(await waiting()).toBeLessThan(11)
    await admin.query('COMMIT')
    await holdfast.mutex('a').run(() => undefined)
    await Promise.all([holdfast.close(), admin.end()])
  })

  it('connects if a migration commits before the last retry', async () => {
    const url = await database('moved')
    const admin = new pg.Client(url())
    await admin.connect()
    const attempts = new Set<string>()
    const count = async (): Promise<number> => {
      const { rows } = await cluster.owner.query(`SELECT query_start::text FROM pg_stat_activity
        WHERE datname = '${url.databaseName}' AND wait_event_type = 'Lock'`)
      for (const { query_start } of rows) attempts.add(query_start)
      return attempts.size
    }
    await admin.query(`BEGIN; ${postgresSchema()}`)
    const connecting = connect(url())
    await until(async () => (await count()) === 2, { what: 'the second attempt' })
    await admin.query('COMMIT')
    const holdfast = await connecting
    await Promise.all([holdfast.close(), admin.end()])
  })
})
