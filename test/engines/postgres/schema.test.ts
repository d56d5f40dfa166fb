import { connect, createHoldfast, type EngineError } from 'holdfast'
import { postgres, postgresSchema } from 'holdfast/postgres'
import pg from 'pg'
import { describe, expect, it } from 'vitest'
import { SCHEMA_VERSION } from '../../../src/engines/postgres/schema.ts'
import { until } from '../../support/until.ts'
import { databases, handOver, releasedSchema } from './databases.ts'

describe('the schema in PostgreSQL', { tags: ['postgresql'] }, () => {
  const here = databases()
  const { database } = here

  it('needs no more rights than the page says', async () => {
    const url = await database('rights')
    const app = await here.user('app')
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
    expect((await holdfast.diagnose()).map(({ code }) => code)).toEqual(['not-checked'])
    await holdfast.close()
  })

  it('goes on with the schema of the first version, and makes it newer where it may', async () => {
    const url = await database('older')
    const least = await here.user('least')
    const admin = new pg.Client(url())
    await admin.connect()
    await admin.query(`${releasedSchema(1)}
      REVOKE EXECUTE ON ALL FUNCTIONS IN SCHEMA holdfast FROM PUBLIC;
      GRANT USAGE ON SCHEMA holdfast TO ${least};
      GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA holdfast TO ${least};
      GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA holdfast TO ${least}`)
    const version = async (): Promise<string | null> => {
      const { rows } = await admin.query(
        "SELECT obj_description('holdfast.release_1(text)'::regprocedure) AS version",
      )
      return rows[0].version
    }
    const program = await connect(url(least))
    const lease = await program.mutex('a').acquire()
    const next = program.mutex('a').acquire()
    const isLine = async () => (await program.inspect('a'))?.waiting === 1
    await until(isLine, { what: 'a line' })
    expect(await version()).toBeNull()

    const owner = await connect(url())
    expect(await version()).toBe(`version ${SCHEMA_VERSION}`)
    expect(await owner.inspect('a')).toMatchObject({
      holders: [{ fence: lease.fence }],
      waiting: 1,
    })
    const last = owner.mutex('a').acquire()
    await until(async () => (await owner.inspect('a'))?.waiting === 2, { what: 'a line of two' })
    await lease.release()
    const second = await next
    expect(second.fence).toBeGreaterThan(lease.fence)
    await second.release()
    expect((await last).fence).toBeGreaterThan(second.fence)
    await (await last).release()
    await Promise.all([program.close(), owner.close(), admin.end()])
  })

  it('grants while a migration that makes an older schema newer goes on', async () => {
    const url = await database('migrating')
    const worker = await here.user('worker')
    const admin = new pg.Client(url())
    await admin.connect()
    await admin.query(`${releasedSchema(1)}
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

  it('waits for nobody who makes an older schema newer', async () => {
    const url = await database('renewing')
    const admin = new pg.Client(url())
    await admin.connect()
    await admin.query(releasedSchema(1))
    await admin.query(`BEGIN; ${postgresSchema()}`)
    const holdfast = await connect(url())
    const { rows } = await admin.query(`SELECT query FROM pg_stat_activity
      WHERE datname = '${url.called}' AND cardinality(pg_blocking_pids(pid)) > 0`)
    expect(rows).toEqual([])
    await admin.query('COMMIT')
    await Promise.all([holdfast.close(), admin.end()])
  })

  it('leaves an older schema to others where it may not make functions there', async () => {
    const url = await database('unmade')
    const maker = await here.user('maker')
    const admin = new pg.Client(url())
    await admin.connect()
    await admin.query(`GRANT CREATE ON DATABASE ${url.called} TO ${maker};
      SET ROLE ${maker}; ${releasedSchema(1)} RESET ROLE;
      ALTER SCHEMA holdfast OWNER TO holdfast; GRANT USAGE ON SCHEMA holdfast TO ${maker}`)
    const pool = new pg.Pool({ connectionString: url(maker) })
    const refused: string[] = []
    const query = (text: string, values: string[]) =>
      pool.query(text, values).catch((error: Error) => {
        refused.push(error.message)
        throw error
      })
    const holdfast = createHoldfast({ engine: postgres({ query }) })
    await holdfast.mutex('a').run(() => undefined)
    expect(refused).toEqual([])
    await Promise.all([holdfast.close(), pool.end(), admin.end()])
  })

  it('makes its schema once, when several come at the same time', async () => {
    const url = await database('many')
    const all = await Promise.all(Array.from({ length: 6 }, () => connect(url())))
    await Promise.all(all.map((one) => one.mutex('a').run(() => undefined)))
    await Promise.all(all.map((one) => one.close()))
  })

  it('makes its schema where PL/pgSQL takes every doubt for an error', async () => {
    const url = await database('strict')
    await here.owner.query(`ALTER DATABASE ${url.called} SET plpgsql.extra_errors = 'all'`)
    const holdfast = await connect(url())
    await handOver(holdfast)
    await holdfast.close()
  })

  it('goes on with a schema that was copied without its rows, and made again', async () => {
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

  it('makes an older schema newer that was copied without its rows', async () => {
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

  it('makes its tables again where a tool dropped them, and tells of a part', async () => {
    const url = await database('dropped')
    const holdfast = await connect(url())
    const lease = await holdfast.mutex('a').acquire()
    const client = new pg.Client(url())
    await client.connect()
    // What `schema.update()` of MikroORM does with tables that no entity names.
    await client.query(`DROP TABLE holdfast.epoch, holdfast.holder, holdfast.lock, holdfast.meta,
      holdfast.waiter CASCADE`)
    await expect(lease.renew()).rejects.toThrow(/lease on lock "a"/)
    const next = await holdfast.mutex('a').acquire()
    expect(next.fence).toBeGreaterThan(lease.fence)
    await next.release()

    await client.query('DROP TABLE holdfast.lock CASCADE')
    await expect(holdfast.mutex('a').acquire()).rejects.toThrow(/DROP SCHEMA holdfast CASCADE/)
    await client.query('DROP SCHEMA holdfast CASCADE')
    await holdfast.mutex('a').run(() => undefined)
    await client.query('DROP FUNCTION holdfast.acquire_1(text)')
    await expect(holdfast.mutex('a').acquire()).rejects.toThrow(/DROP SCHEMA holdfast CASCADE/)
    await Promise.all([client.end(), holdfast.close()])
  })

  it('forgets names that nobody used for a day, and keeps the others', async () => {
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
