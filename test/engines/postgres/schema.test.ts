import { connect, createHoldfast, type EngineError } from 'holdfast'
import { postgres, postgresSchema } from 'holdfast/postgres'
import pg from 'pg'
import { describe, expect, it, vi } from 'vitest'
import { INSTALLED_VERSION, SCHEMA_VERSION } from '../../../src/engines/postgres/schema.ts'
import { until } from '../../support/until.ts'
import { databases, findingsOf, handOver, releasedSchema } from './databases.ts'
import { interceptedPool } from './intercepted-pool.ts'
import { openOlder } from './older-process.ts'
import { sql } from './recovery/helpers.ts'

describe('the schema in PostgreSQL', { tags: ['postgresql'] }, () => {
  const cluster = databases()
  const { database } = cluster

  it('needs only the documented privileges', async () => {
    const url = await database('rights')
    const app = await cluster.user('app')
    const refused = await connect(url(app)).catch((error: EngineError) => error)
    expect(refused).toMatchObject({ outcome: 'none', transient: false })
    expect((refused as Error).message).toContain('holdfast postgres schema | psql')
    const admin = new pg.Client(url())
    await admin.connect()
    await admin.query(postgresSchema())
    await expect(connect(url(app))).rejects.toThrow(/GRANT SELECT, .*permission denied/)
    await admin.query(`
      GRANT USAGE ON SCHEMA holdfast TO ${app};
      GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA holdfast TO ${app}`)
    await admin.end()
    const holdfast = await connect(url(app))
    const lease = await holdfast.mutex('a').acquire()
    const next = holdfast.mutex('a').acquire()
    await lease.release()
    await (await next).release()
    // It sees its own transactions only.
    expect((await findingsOf(holdfast)).map(({ code }) => code)).toEqual(['not-checked'])
    await holdfast.close()
  })

  it('upgrades version 1 beside an older process, if the user has the privileges', {
    tags: ['releases'],
  }, async () => {
    const url = await database('older')
    const restrictedUser = await cluster.user('least')
    const admin = new pg.Client(url())
    await admin.connect()
    await admin.query(`${releasedSchema(1)}
      REVOKE EXECUTE ON ALL FUNCTIONS IN SCHEMA holdfast FROM PUBLIC;
      GRANT USAGE ON SCHEMA holdfast TO ${restrictedUser};
      GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA holdfast TO ${restrictedUser};
      GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA holdfast TO ${restrictedUser}`)
    const version = async (): Promise<string | null> => {
      const { rows } = await admin.query(
        "SELECT obj_description('holdfast.release_1(text)'::regprocedure) AS version",
      )
      return rows[0].version
    }
    const program = await openOlder(url(restrictedUser))
    const lease = await program.mutex('a').acquire()
    const next = program.mutex('a').acquire()
    const isQueued = async () => (await program.inspect('a'))?.waiting === 1
    await until(isQueued, { what: 'a waiter' })
    expect(await version()).toBeNull()

    const owner = await connect(url())
    expect(await version()).toBe(`version ${SCHEMA_VERSION}`)
    expect(await owner.inspect('a')).toMatchObject({
      holders: [{ fence: lease.fence }],
      waiting: 1,
    })
    const last = owner.mutex('a').acquire()
    await until(async () => (await owner.inspect('a'))?.waiting === 2, { what: 'two waiters' })
    await lease.release()
    const second = await next
    expect(second.fence).toBeGreaterThan(lease.fence)
    await second.release()
    expect((await last).fence).toBeGreaterThan(second.fence)
    await (await last).release()
    await Promise.all([program.close(), owner.close(), admin.end()])
  })

  it('works with schema version 5 without a warning if it may not upgrade it', async () => {
    const [url, app] = [await database('by_hand'), await cluster.user('app')]
    await sql(
      url(),
      `${releasedSchema(5)} GRANT USAGE ON SCHEMA holdfast TO ${app};
      GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA holdfast TO ${app};
      GRANT pg_read_all_stats TO ${app}`,
    )
    const logged = cluster.server.log().length
    using warn = vi.spyOn(process, 'emitWarning')
    await using holdfast = await connect(url(app), { commandTimeoutMs: 60_000 })
    await handOver(holdfast)
    expect(await holdfast.once('order:1', () => 7)).toBe(7)
    const findings = (await findingsOf(holdfast)).filter(({ code }) => code !== 'latency')
    expect(findings).toMatchObject([{ code: 'schema-outdated', severity: 'note' }])
    expect(warn).not.toHaveBeenCalled()
    expect(cluster.server.log().slice(logged)).not.toContain('ERROR')
    expect(await sql(url(), `SELECT ${INSTALLED_VERSION}`)).toBe(5)
  })

  it('grants locks while a schema upgrade is uncommitted', async () => {
    const url = await database('migrating')
    const worker = await cluster.user('worker')
    const admin = new pg.Client(url())
    await admin.connect()
    await admin.query(`${releasedSchema(5)}
      GRANT USAGE ON SCHEMA holdfast TO ${worker};
      GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA holdfast TO ${worker}`)
    // Tools run a migration as one transaction, and other steps of it may take minutes.
    await admin.query(`BEGIN; ${postgresSchema()}`)
    const program = await connect(url(worker))
    await program.mutex('a').run(() => undefined)
    await admin.query('COMMIT')
    await program.mutex('a').run(() => undefined)
    await Promise.all([program.close(), admin.end()])
  })

  it('connects without waiting for another session that is upgrading the schema', async () => {
    const url = await database('renewing')
    const admin = new pg.Client(url())
    await admin.connect()
    await admin.query(releasedSchema(5))
    await admin.query(`BEGIN; ${postgresSchema()}`)
    const holdfast = await connect(url())
    const { rows } = await admin.query(`SELECT query FROM pg_stat_activity
      WHERE datname = '${url.databaseName}' AND cardinality(pg_blocking_pids(pid)) > 0`)
    expect(rows).toEqual([])
    await admin.query('COMMIT')
    await Promise.all([holdfast.close(), admin.end()])
  })

  it('does not attempt an upgrade without the privilege to create functions', async () => {
    const url = await database('unmade')
    const creator = await cluster.user('maker')
    const admin = new pg.Client(url())
    await admin.connect()
    await admin.query(`GRANT CREATE ON DATABASE ${url.databaseName} TO ${creator};
      SET ROLE ${creator}; ${releasedSchema(5)} RESET ROLE;
      ALTER SCHEMA holdfast OWNER TO holdfast; GRANT USAGE ON SCHEMA holdfast TO ${creator}`)
    const refused: string[] = []
    const pool = interceptedPool(url(creator), (_, send) =>
      send().catch((error: Error) => {
        refused.push(error.message)
        throw error
      }),
    )
    const holdfast = createHoldfast({ engine: postgres(pool) })
    await holdfast.mutex('a').run(() => undefined)
    expect(refused).toEqual([])
    await Promise.all([holdfast.close(), admin.end()])
  })

  it('installs the schema once if several clients connect concurrently', async () => {
    const url = await database('many')
    const all = await Promise.all(Array.from({ length: 6 }, () => connect(url())))
    await Promise.all(all.map((one) => one.mutex('a').run(() => undefined)))
    await Promise.all(all.map((one) => one.close()))
  })

  it('installs the schema with plpgsql.extra_errors set to all', async () => {
    const url = await database('strict')
    await cluster.owner.query(`ALTER DATABASE ${url.databaseName} SET plpgsql.extra_errors = 'all'`)
    const holdfast = await connect(url())
    await handOver(holdfast)
    await holdfast.close()
  })

  it('works with a schema that was copied without its rows, and when reinstalled', async () => {
    const url = await database('copied')
    const holdfast = await connect(url())
    await holdfast.mutex('a').run(() => undefined)
    const client = new pg.Client(url())
    await client.connect()
    await client.query(
      'TRUNCATE holdfast.meta, holdfast.epoch, holdfast.lock, holdfast.holder, holdfast.waiter',
    )
    await holdfast.mutex('a').run(() => undefined, { timeoutMs: 0 })
    const lease = await holdfast.mutex('b').acquire()
    await client.query(postgresSchema())
    expect(await lease.release()).toBe(true)
    await client.end()
    await holdfast.close()
  })

  it('upgrades an older schema that was copied without its rows', async () => {
    const url = await database('rowless')
    const client = new pg.Client(url())
    await client.connect()
    await client.query(`${releasedSchema(1)} DELETE FROM holdfast.meta`)
    const release = async (): Promise<string> =>
      (await client.query("SELECT prosrc FROM pg_proc WHERE proname = 'release_1'")).rows[0].prosrc
    const older = await release()
    await client.query(postgresSchema())
    expect(await release()).not.toBe(older)
    await client.end()
  })

  it('recreates its tables if all were dropped, and reports a partial schema', async () => {
    const url = await database('dropped')
    const holdfast = await connect(url())
    const lease = await holdfast.mutex('a').acquire()
    const client = new pg.Client(url())
    await client.connect()
    // MikroORM's `schema.update()` does this to tables that have no entity.
    await client.query(`DROP TABLE holdfast.epoch, holdfast.holder, holdfast.lock, holdfast.meta,
      holdfast.waiter CASCADE`)
    await expect(lease.renew()).rejects.toThrow(/lease on lock "a"/)
    const next = await holdfast.mutex('a').acquire()
    expect(next.fence).toBeGreaterThan(lease.fence)
    await next.release()

    await client.query('DROP TABLE holdfast.lock CASCADE')
    await expect(holdfast.mutex('a').acquire()).rejects.toThrow('#repairing-the-schema')
    await client.query('DROP SCHEMA holdfast CASCADE')
    await holdfast.mutex('a').run(() => undefined)
    await client.query('DROP FUNCTION holdfast.acquire_1(text)')
    await expect(holdfast.mutex('a').acquire()).rejects.toThrow('#repairing-the-schema')
    await Promise.all([client.end(), holdfast.close()])
  })

  it('prunes names that were unused for a day, and keeps the others', async () => {
    const url = await database('names')
    const holdfast = await connect(url())
    const old = await holdfast.mutex('old').acquire()
    await old.release()
    const kept = await holdfast.mutex('held').acquire()
    const client = new pg.Client(url())
    await client.connect()
    await client.query(`UPDATE holdfast.lock SET used_us = used_us - 90000000000;
      UPDATE holdfast.state SET fresh_until_us = 0`)
    await holdfast.mutex('new').run(() => undefined)
    const { rows } = await client.query(
      "SELECT name FROM holdfast.lock WHERE name <> '' ORDER BY name",
    )
    expect(rows.map(({ name }) => name as string)).toEqual(['held', 'new'])
    await client.end()
    const again = await holdfast.mutex('old').acquire()
    expect(again.fence).toBeGreaterThan(old.fence)
    await Promise.all([again.release(), kept.release()])
    await holdfast.close()
  })
})
