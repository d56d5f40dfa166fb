// @module-tag postgresql
import { forgetResultIn, onceIn, onceInSchema } from 'holdfast/postgres'
import pg from 'pg'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { until } from '../../support/until.ts'
import { databases, openClient } from './databases.ts'

const servers = databases()

async function setUp() {
  const url = await servers.database('results')
  const [a, b] = [await openClient(url()), await openClient(url())]
  await a.query(`${onceInSchema()}; CREATE TABLE ledger (entry text)`)
  return { url, a, b }
}

async function untilBlocked(): Promise<void> {
  const blocked = () => servers.owner.query('SELECT FROM pg_locks WHERE NOT granted')
  await until(async () => (await blocked()).rowCount, { what: 'the duplicate' })
}

describe.each(['REPEATABLE READ', 'SERIALIZABLE'])('onceIn under %s', (level) => {
  const begin = (...clients: pg.Client[]) =>
    Promise.all(clients.map((client) => client.query(`BEGIN ISOLATION LEVEL ${level}; SELECT 1`)))

  it.each(['before', 'during'])('raises 40001 if a duplicate commits %s the call', async (when) => {
    const { a, b } = await setUp()
    await begin(a, b)
    await onceIn(a, 'key', () => 'first')
    if (when === 'before') await a.query('COMMIT')
    const work = vi.fn(() => 'second')
    const duplicate = onceIn(b, 'key', work).catch((error: unknown) => error)
    if (when === 'during') await untilBlocked().then(() => a.query('COMMIT'))
    expect(await duplicate).toMatchObject({ code: '40001' })
    await b.query('ROLLBACK')
    await begin(b)
    expect(await onceIn(b, 'key', work)).toBe('first')
    expect(work).not.toHaveBeenCalled()
  })

  it('commits overlapping transactions that have distinct keys', async () => {
    const { a, b } = await setUp()
    await begin(a, b)
    await onceIn(a, 'a1', () => onceIn(b, 'b1', () => 1))
    await onceIn(b, 'b2', () => onceIn(a, 'a2', () => 2))
    expect((await a.query("SELECT FROM pg_locks WHERE mode = 'SIReadLock'")).rowCount).toBe(0)
    for (const client of [a, b]) expect((await client.query('COMMIT')).command).toBe('COMMIT')
  })
})

describe('onceIn on PostgreSQL', () => {
  it('locks nothing for a replay', async () => {
    const { a, b } = await setUp()
    await a.query('BEGIN')
    await onceIn(a, 'key', () => 'first')
    await a.query('COMMIT; BEGIN')
    expect(await onceIn(a, 'key', () => 'second')).toBe('first')
    expect((await a.query('SELECT txid_current_if_assigned() AS id')).rows).toEqual([{ id: null }])
    await b.query("BEGIN; SET LOCAL lock_timeout = '10s'")
    expect(await forgetResultIn(b, 'key')).toBe(true)
  })

  it("passes the server's lock timeout through, and keeps the transaction", async () => {
    const { a, b } = await setUp()
    await a.query('BEGIN')
    await onceIn(a, 'key', () => 'first')
    await b.query("BEGIN; SET LOCAL lock_timeout = '10ms'")
    await expect(onceIn(b, 'key', () => 'second')).rejects.toMatchObject({ code: '55P03' })
    expect((await b.query('COMMIT')).command).toBe('COMMIT')
  })

  it('leaves a failed transaction failed', async () => {
    const { a } = await setUp()
    await a.query('BEGIN')
    await onceIn(a, 'key', () => 'first')
    await expect(a.query('SELECT 1 / 0')).rejects.toThrow('division by zero')
    await expect(onceIn(a, 'other', () => 'second')).rejects.toMatchObject({ code: '25P02' })
    expect((await a.query('COMMIT')).command).toBe('ROLLBACK')
  })

  it('takes a pool of one connection after BEGIN, as guard does', async () => {
    const { url } = await setUp()
    const pool = new pg.Pool({ connectionString: url(), max: 1 })
    onTestFinished(() => pool.end())
    await pool.query('BEGIN')
    expect(await onceIn(pool, 'key', () => 'first')).toBe('first')
    expect(await onceIn(pool, 'key', () => 'second')).toBe('first')
  })

  it("does not succeed through the savepoint of the connection's next transaction", async () => {
    const { a } = await setUp()
    const [started, resumed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
    await a.query('BEGIN')
    const late = onceIn(a, 'late', () => {
      started.resolve()
      return resumed.promise
    }).catch((error: unknown) => error)
    await started.promise
    await a.query('ROLLBACK; BEGIN')
    const next = onceIn(a, 'next', async () => {
      resumed.resolve()
      await late
    }).catch(() => undefined)
    expect(await late).toBeInstanceOf(TypeError)
    await next
  })

  it.each([
    ['returns', 'ROLLBACK'],
    ['throws', 'ROLLBACK'],
    ['returns', 'COMMIT'],
  ])('spares the next transaction if abandoned work %s after a %s', async (how, end) => {
    const { a } = await setUp()
    const [started, resumed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
    const queued = vi.fn()
    await a.query('BEGIN')
    const late = Promise.allSettled([
      onceIn(a, 'late', async () => {
        started.resolve()
        await resumed.promise
        if (how === 'throws') throw new Error('timed out')
      }),
      onceIn(a, 'queued', queued),
    ])
    await started.promise
    await a.query(`${end}; BEGIN; INSERT INTO ledger VALUES ('next')`)
    resumed.resolve()
    expect(await late).toMatchObject([{ status: 'rejected' }, { status: 'rejected' }])
    await a.query('COMMIT')
    expect((await a.query('TABLE ledger')).rows).toEqual([{ entry: 'next' }])
    expect(queued).not.toHaveBeenCalled()
  })

  it('undoes work that has deleted its own claim', async () => {
    const { a } = await setUp()
    await a.query('BEGIN')
    const paying = onceIn(a, 'key', async () => {
      await a.query("INSERT INTO ledger VALUES ('debit')")
      await forgetResultIn(a, 'key')
    })
    await expect(paying).rejects.toThrow(TypeError)
    expect((await a.query('TABLE ledger')).rows).toEqual([])
  })
})

describe('the privileges of onceIn', () => {
  async function withRole() {
    const { url, a } = await setUp()
    const role = await servers.user('service')
    await a.query(`GRANT SELECT, INSERT, UPDATE, DELETE ON holdfast_result TO ${role}`)
    const service = await openClient(url(role))
    await service.query('BEGIN')
    return { a, service }
  }

  it('are SELECT, INSERT, UPDATE and DELETE', async () => {
    const { service } = await withRole()
    expect(await onceIn(service, 'key', () => 'first')).toBe('first')
    expect(await onceIn(service, 'key', () => 'second')).toBe('first')
    expect(await forgetResultIn(service, 'key')).toBe(true)
  })

  it.each([
    ['has no policy', ''],
    [
      'hides the result',
      "CREATE POLICY claims ON holdfast_result USING (value LIKE '!%') WITH CHECK (true)",
    ],
  ])('do not repeat work if row-level security %s', async (_, policy) => {
    const { a, service } = await withRole()
    await a.query('BEGIN')
    await onceIn(a, 'key', () => 'first')
    await a.query(`ALTER TABLE holdfast_result ENABLE ROW LEVEL SECURITY; ${policy}; COMMIT`)
    const work = vi.fn()
    await expect(onceIn(service, 'key', work)).rejects.toThrow(/row-level security/i)
    expect(work).not.toHaveBeenCalled()
  })

  it('undo the work if row-level security refuses the result', async () => {
    const { a, service } = await withRole()
    await a.query(`GRANT ALL ON ledger TO PUBLIC;
      ALTER TABLE holdfast_result ENABLE ROW LEVEL SECURITY;
      CREATE POLICY reads ON holdfast_result FOR SELECT USING (true);
      CREATE POLICY inserts ON holdfast_result FOR INSERT WITH CHECK (true)`)
    const paying = onceIn(service, 'key', async () => {
      await service.query("INSERT INTO ledger VALUES ('debit')")
    })
    await expect(paying).rejects.toThrow(/row-level security/)
    expect((await service.query('TABLE ledger')).rows).toEqual([])
  })

  it("are revoked from Supabase's API roles, by an installation that may be concurrent", async () => {
    const url = await servers.database('supabase')
    const [a, b] = [await openClient(url()), await openClient(url())]
    await a.query(`CREATE ROLE anon; CREATE ROLE authenticated; CREATE ROLE service_role;
      ALTER DEFAULT PRIVILEGES IN SCHEMA public
        GRANT ALL ON TABLES TO anon, authenticated, service_role`)
    await a.query(`BEGIN; ${onceInSchema()}`)
    await Promise.all([b.query(onceInSchema()), untilBlocked().then(() => a.query('COMMIT'))])
    const { rows } = await a.query(`SELECT role
      FROM unnest('{anon,authenticated,service_role}'::text[]) AS role
      WHERE has_table_privilege(role, 'holdfast_result', 'SELECT, INSERT, UPDATE, DELETE, TRUNCATE')`)
    expect(rows).toEqual([{ role: 'service_role' }])
  })
})
