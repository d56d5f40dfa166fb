// @module-tag postgresql
import { postgres } from 'holdfast/postgres'
import pg from 'pg'
import { describe, expect, it, onTestFinished } from 'vitest'
import { encodeAcquire, encodeRelease } from '../../../src/engines/postgres/protocol.ts'
import { acquire, queueEntry } from '../../../src/testing/contract/steps.ts'
import { until } from '../../support/until.ts'
import { databases } from './databases.ts'
import { openEngine, sql, untilTrue } from './recovery/helpers.ts'

const RECORD = { kind: 'result', sequence: 1, keepMs: 60_000, value: 'secret' } as const

describe('Holdfast in the database of an application', () => {
  const cluster = databases()

  async function setUp() {
    const database = await cluster.database('guest')
    const url = database()
    const held = queueEntry('held')
    await acquire(openEngine(url), held)
    const client = new pg.Client(url)
    await client.connect()
    onTestFinished(() => client.end())
    return { database, url, held, client }
  }

  it('names the setting or command that cancelled a statement', async () => {
    const { url, held, client } = await setUp()
    await client.query("BEGIN; SELECT 1 FROM holdfast.lock WHERE name = 'held' FOR UPDATE")
    const limited = openEngine(`${url}?statement_timeout=500`)
    await expect(limited.renew([held])).rejects.toThrow(/raise statement_timeout/)

    const blocked = "FROM pg_stat_activity WHERE wait_event_type = 'Lock'"
    const cancelled = expect(openEngine(url).renew([held])).rejects.toThrow(/pg_cancel_backend/)
    await untilTrue(url, `pg_cancel_backend(pid) ${blocked}`)
    await cancelled

    const pool = new pg.Pool({ connectionString: url })
    const shortTimeoutEngine = postgres(pool, { commandTimeoutMs: 400 })
    const failure = () => shortTimeoutEngine.renew([held]).then(String, String)
    expect(await failure()).toMatch(/no reply .* commandTimeoutMs/)
    await until(async () => (await failure()).includes('lock_timeout'), { what: 'a lock timeout' })
    await shortTimeoutEngine.close()
    await pool.end()
  })

  it('recognizes row-level security', async () => {
    const { database, client } = await setUp()
    const app = await cluster.user('app')
    await client.query(`GRANT USAGE ON SCHEMA holdfast TO ${app};
      GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA holdfast TO ${app};
      ALTER TABLE holdfast.lock ENABLE ROW LEVEL SECURITY`)
    await expect(acquire(openEngine(database(app)), queueEntry('a'))).rejects.toThrow(
      /DISABLE ROW LEVEL SECURITY/,
    )
  })

  it('keeps a result out of the server log', async () => {
    const { url, held, client } = await setUp()
    const pool = new pg.Pool({ connectionString: url })
    const engine = postgres(pool, { commandTimeoutMs: 60_000 })
    await client.query("BEGIN; SELECT 1 FROM holdfast.lock WHERE name = 'held' FOR UPDATE")
    const cancelled = expect(engine.records?.write(held, RECORD)).rejects.toThrow(/cancelled/)
    const blocked = "FROM pg_stat_activity WHERE wait_event_type = 'Lock'"
    await untilTrue(url, `true ${blocked}`)
    expect(await sql(url, `SELECT query ${blocked}`)).not.toContain('secret')
    await sql(url, `SELECT pg_cancel_backend(pid) ${blocked}`)
    await cancelled
    await client.query('ALTER TABLE holdfast.record ADD CHECK (false); COMMIT')
    await expect(engine.records?.write(held, RECORD)).rejects.toThrow(/check constraint/)
    expect(cluster.server.log()).not.toContain('secret')
    await engine.close()
    await pool.end()
  })

  it('gives each unlogged table a dependent, so that Multigres keeps it', async () => {
    const { client } = await setUp()
    const { rows } = await client.query(`SELECT oid::regclass::text AS name FROM pg_class
      WHERE relkind = 'r' AND relpersistence = 'u'`)
    expect(rows).toHaveLength(5)
    for (const { name } of rows) {
      await expect(client.query(`DROP TABLE ${name}`)).rejects.toThrow(/other objects depend/)
    }
  })

  it('leaves no advisory lock behind if a probe for guards is cancelled', async () => {
    const { client } = await setUp()
    const probe = `SET LOCAL statement_timeout = 10;
      DO $$BEGIN LOOP PERFORM holdfast.guarded_1('aa'); END LOOP; END$$`
    for (let count = 0; count < 50; count++) await client.query(probe).catch(() => undefined)
    expect(
      (
        await client.query(
          "SELECT 1 FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()",
        )
      ).rows,
    ).toEqual([])
  })

  it('does not read the old versions of a lock that a long transaction retains', async () => {
    const { url, client } = await setUp()
    const snapshot = new pg.Client(url)
    await snapshot.connect()
    onTestFinished(() => snapshot.end())
    await snapshot.query('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1')
    // The usage window must not end during the measurement.
    await client.query('UPDATE holdfast.state SET used_until_us = 9e15, fresh_until_us = 9e15')
    /** The fewest pages that one of several handoffs reads. Some also have to extend the index. */
    const pagesPerHandoff = async (): Promise<number> => {
      const counts: number[] = []
      for (let round = 0; round < 10; round++) {
        const entries = [queueEntry('busy'), queueEntry('busy')]
        const requests = [
          ...entries.map((entry) =>
            encodeAcquire({ ...entry, wait: true }, 0, Number.MAX_SAFE_INTEGER),
          ),
          ...entries.map((entry) => encodeRelease(entry, false)),
        ]
        const { rows } = await client.query(
          `EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) SELECT holdfast.acquire_1($1),
            holdfast.acquire_1($2), holdfast.release_1($3), holdfast.release_1($4)`,
          requests,
        )
        counts.push(rows[0]['QUERY PLAN'][0].Plan['Shared Hit Blocks'])
      }
      return Math.min(...counts)
    }
    const before = await pagesPerHandoff()
    await client.query(`DO $$BEGIN FOR n IN 1 .. 8000 LOOP
      UPDATE holdfast.lock SET used_us = used_us + 1 WHERE name = 'busy'; END LOOP; END$$`)
    expect(await pagesPerHandoff()).toBeLessThan(before * 2)
  })
})
