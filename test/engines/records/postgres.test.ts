// @module-tag postgresql
import { fileURLToPath } from 'node:url'
import { createHoldfast } from 'holdfast'
import { postgresSchema } from 'holdfast/postgres'
import { describe, expect, it, vi } from 'vitest'
import { acquire, queueEntry } from '../../../src/testing/contract/steps.ts'
import { Program } from '../../support/processes/program.ts'
import { compiledLibrary } from '../../support/processes/workers.ts'
import { startPostgres } from '../../support/servers/postgres.ts'
import { watch } from '../../support/simulation/rig.ts'
import { until } from '../../support/until.ts'
import { databases, releasedSchema } from '../postgres/databases.ts'
import { crash, openEngine, sql } from '../postgres/recovery/helpers.ts'
import {
  expectMarkerWithoutRoom,
  onceAcrossProcesses,
  open,
  RECORD,
  read,
  store,
  storedCopies,
} from './support.ts'

const cluster = databases()
const newDatabase = async () => (await cluster.database('records'))()
const UNSUPPORTED = { code: 'HOLDFAST_UNSUPPORTED', message: expect.stringMatching(/upgrade it/) }

onceAcrossProcesses(newDatabase)

/** Refuses large records with an error. The sequence `refusals` counts them. */
async function databaseWithoutRoom(state: string, reason: string): Promise<string> {
  const url = await newDatabase()
  await store(openEngine(url), 'install')
  await sql(
    url,
    `CREATE SEQUENCE public.refusals;
    CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
      IF length(NEW::text) < 8000 THEN RETURN NEW; END IF;
      PERFORM nextval('public.refusals');
      RAISE 'could not extend file "base/5/1": ${reason}' USING ERRCODE = '${state}'; END $$;
    CREATE TRIGGER refuse BEFORE INSERT ON holdfast.record FOR EACH ROW EXECUTE FUNCTION refuse()`,
  )
  return url
}

describe.each([
  ['53100', 'No space left on device'],
  ['XX000', 'Disk quota exceeded'],
])('without room for a result (%s)', (state, reason) => {
  it('stores a marker', async () => {
    await expectMarkerWithoutRoom(await databaseWithoutRoom(state, reason), new RegExp(reason))
  })

  it('stores the result once there is room again', async () => {
    const url = await databaseWithoutRoom(state, reason)
    const value = 'x'.repeat(20_000)
    const call = watch((await open(url)).once('k', () => value))
    const wasRefused = async () => Number(await sql(url, 'SELECT last_value FROM refusals')) > 4
    await until(async () => call.settled || (await wasRefused()), { what: 'five refusals' })
    await sql(url, 'DROP TRIGGER refuse ON holdfast.record')
    expect(await (await open(url)).once('k', () => 'again')).toBe(value)
    await until(() => call.settled, { what: 'the first call' })
    expect(call.value).toBe(value)
  })
})

it('stores a marker if the database cannot encode the fingerprint', async () => {
  await cluster.owner.query("CREATE DATABASE latin ENCODING LATIN1 LOCALE 'C' TEMPLATE template0")
  const url = new URL('/latin', cluster.server.url).href
  const work = vi.fn()
  for (const holdfast of [await open(url), await open(url)]) {
    const call = holdfast.once('é', work, { fingerprint: '5 € \u{1F512}' })
    await expect(call).rejects.toMatchObject({ recorded: true })
  }
  expect(work).toHaveBeenCalledOnce()
})

it('warns and lets a finished process exit with unstored results', {
  tags: ['full'],
  timeout: 180_000,
}, async () => {
  const url = await newDatabase()
  await store(openEngine(url), 'install')
  await sql(
    url,
    `CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
      RAISE 'not today' USING ERRCODE = 'XX000'; END $$;
    CREATE TRIGGER refuse BEFORE INSERT ON holdfast.record FOR EACH ROW EXECUTE FUNCTION refuse()`,
  )
  const script = fileURLToPath(new URL('finished.mjs', import.meta.url))
  await using program = new Program(script, [await compiledLibrary(), url])
  expect(await program.end()).toBe(0)
  expect(program.all(/result-at-risk/)).toHaveLength(1)
})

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
  await sql(url, "UPDATE holdfast.record SET expires_us = holdfast.now_1() WHERE name = 'a'")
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
    await using holdfast = createHoldfast({ engine: openEngine(url(app)) })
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
