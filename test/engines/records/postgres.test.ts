// @module-tag postgresql
import { postgresSchema } from 'holdfast/postgres'
import { expect, it, vi } from 'vitest'
import { acquire, queueEntry } from '../../../src/testing/contract/steps.ts'
import { startPostgres } from '../../support/postgres.ts'
import { databases, releasedSchema } from '../postgres/databases.ts'
import { crash, openEngine, sql } from '../postgres/recovery/helpers.ts'
import { onceAcrossProcesses, open, RECORD, read, store, storedCopies } from './support.ts'

const cluster = databases()
const newDatabase = async () => (await cluster.database('records'))()
const UNSUPPORTED = { code: 'HOLDFAST_UNSUPPORTED', message: expect.stringMatching(/Upgrade it/) }

onceAcrossProcesses(newDatabase)

it('keeps a record through a crash, even with asynchronous commits', async () => {
  const settings = ['synchronous_commit=off', 'wal_writer_delay=10000']
  await using server = await startPostgres({ settings })
  const engine = openEngine(server.url)
  const lost = queueEntry('lost')
  await acquire(engine, lost)
  await store(engine, 'a')
  await crash(server)
  expect(await read(engine, 'a')).toBe(RECORD.value)
  expect(await engine.recovery?.()).toMatchObject({ scope: 'server' })
  expect(await engine.records?.write(lost, RECORD)).toBe(false)
})

it('deletes expired records at the next write, or when locks are cleaned up', async () => {
  const url = await newDatabase()
  const engine = openEngine(url)
  const names = () => sql(url, 'SELECT array_agg(name ORDER BY name) FROM holdfast.record')
  for (const name of ['a', 'b']) await store(engine, name)
  await sql(url, "UPDATE holdfast.record SET expires_us = 1 WHERE name = 'a'")
  await store(engine, 'c')
  expect(await names()).toEqual(['b', 'c'])
  await sql(url, "UPDATE holdfast.record SET expires_us = 1 WHERE name = 'b'")
  await sql(url, 'UPDATE holdfast.state SET fresh_until_us = 0')
  await acquire(engine, queueEntry('unrelated'))
  expect(await names()).toEqual(['c'])
})

it.each([1, 2])(
  'requires an upgrade from schema version %i, but no new privileges',
  async (version) => {
    const [url, app] = [await cluster.database('old'), await cluster.user('app')]
    await sql(
      url(),
      `ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC; ${releasedSchema(version)}
    GRANT USAGE ON SCHEMA holdfast TO ${app};
    GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA holdfast TO ${app};
    GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA holdfast TO ${app}`,
    )
    const holdfast = await open(url(app))
    const work = vi.fn(() => 1)
    await expect(holdfast.once('a', work)).rejects.toMatchObject(UNSUPPORTED)
    await sql(url(), postgresSchema())
    expect(await holdfast.once('a', work)).toBe(1)
    expect(work).toHaveBeenCalledOnce()
  },
)

it('upgrades a released schema at the first read, unless it is published', async () => {
  const url = await newDatabase()
  await sql(url, `${releasedSchema(2)} CREATE PUBLICATION everything FOR ALL TABLES`)
  const engine = openEngine(url)
  await expect(read(engine, 'a')).rejects.toMatchObject(UNSUPPORTED)
  await sql(url, 'DROP PUBLICATION everything')
  expect(await read(engine, 'a')).toBeNull()
})

storedCopies(async () => {
  const url = await newDatabase()
  const backlog = `INSERT INTO holdfast.record
    SELECT 'result', n::text, '', 1, n, '{}' FROM generate_series(1, 5000) n`
  return {
    url,
    copies: async () =>
      Number(await sql(url, "SELECT count(*) FROM holdfast.record WHERE value ~ 'secret'")),
    addBacklog: () => sql(url, backlog),
  }
})
