// @module-tag postgresql
// @module-tag releases
/** Concurrent inspections share a statement. Those of 0.11.0 did not, so its engine is the reference. */
import type * as Library from 'holdfast'
import { connect, createHoldfast, type Engine } from 'holdfast'
import { beforeAll, expect, it, onTestFinished } from 'vitest'
import { ALL, type QueueEntry, type Shape } from '../../../src/core/contract/engine.ts'
import { namespacePrefix } from '../../../src/core/contract/namespace.ts'
import { ADVISORY_CLASS } from '../../../src/engines/postgres/protocol.ts'
import { OLDEST_USABLE_VERSION, SCHEMA_VERSION } from '../../../src/engines/postgres/schema.ts'
import { queueEntry } from '../../../src/testing/contract/steps.ts'
import { loadRelease } from '../../support/package/release.ts'
import { randomFrom, seed } from '../../support/random.ts'
import { startPgBouncer, startPostgres } from '../../support/servers/postgres.ts'
import { databases, openClient, releasedSchema } from './databases.ts'
import { crash, HOUR_MS, sql } from './recovery/helpers.ts'

const cluster = databases()
const OPTIONS = { commandTimeoutMs: 60_000, requestTimeoutMs: 60_000, direct: false } as const
const SHAPES: readonly Shape[] = [
  { kind: 'mutex', capacity: 1 },
  { kind: 'election', capacity: 1 },
  { kind: 'semaphore', capacity: 3 },
  { kind: 'read-write', capacity: ALL },
]
const LOCKS = 60
const START_MS = Date.now()

let released: typeof Library
beforeAll(async () => {
  released = await loadRelease('0.11.0', ['index.ts'])
})

/** Stops the clock of the functions and of a read-only engine, for connections that open later. */
async function setTime(url: string, seconds: number): Promise<void> {
  await sql(
    url,
    `CREATE OR REPLACE FUNCTION public.clock_timestamp() RETURNS timestamptz LANGUAGE sql
      AS 'SELECT to_timestamp(${Math.floor(START_MS / 1000) + seconds})';
    GRANT EXECUTE ON FUNCTION public.clock_timestamp() TO PUBLIC;
    ALTER DATABASE ${new URL(url).pathname.slice(1)} SET search_path = public, pg_catalog`,
  )
}

/** Creates random holders, waiters, cooldowns and running jobs, and resolves to the holders. */
async function populate(
  url: string,
  hasJobs = true,
  library: Pick<typeof Library, 'connect'> = { connect },
): Promise<QueueEntry[]> {
  const random = randomFrom(seed(import.meta.url))
  const pick = <T>(...values: readonly T[]) => values[Math.floor(random() * values.length)] as T
  await using holdfast = await library.connect(url, OPTIONS)
  const { engine } = holdfast
  const holders: QueueEntry[] = []
  for (let index = 0; index < LOCKS; index++) {
    const name = `${pick('', '', namespacePrefix('shop'))}lock ${index}`
    const { kind, capacity } = pick(...SHAPES)
    for (let count = pick(1, 2, 4, 6); count > 0; count--) {
      const ttlMs = pick(5000, 20_000, 50_000, HOUR_MS)
      const entry = queueEntry(name, {
        shape: { kind, capacity: kind === 'semaphore' ? pick(3, 3, 4) : capacity },
        permits: kind === 'semaphore' ? pick(1, 2) : pick(1, capacity),
        ttlMs,
        grantTtlMs: ttlMs,
        waitTtlMs: pick(5000, 50_000, 50_000),
        minHoldMs: pick(0, 0, 25_000),
        lockDelayMs: pick(0, 0, 9000),
        about: JSON.stringify({ host: pick('a', 'b\u0001;'), pid: index }),
      })
      if ((await engine.acquire({ ...entry, wait: true })).state !== 'held') continue
      if (hasJobs && kind === 'mutex') await storeRun(engine, entry)
      if (random() < 0.25) await engine.release(entry)
      else holders.push(entry)
    }
  }
  return holders
}

async function storeRun(engine: Engine, entry: QueueEntry): Promise<void> {
  const run = { tick: 0, attempt: 1, startedAt: START_MS, host: 'a', pid: 1, fence: 1 }
  const runs = [{ ...run, outcome: 'running', identity: entry.identity }]
  const history = { revision: 1, cursor: 0, nextTick: null, schedule: { everyMs: 60_000 } }
  const value = JSON.stringify({ ...history, runs, skipped: [] })
  await engine.records?.write(entry, { kind: 'job', value, keepMs: 1e9, sequence: 1 })
}

/** The status of both namespaces, and every lock, including those that a status does not list. */
async function read(library: Pick<typeof Library, 'connect'>, url: string, readOnly: boolean) {
  await using holdfast = await library.connect(url, { ...OPTIONS, readOnly })
  const { engine } = holdfast
  const names = Array.from({ length: LOCKS }, (_, index) => `lock ${index}`)
  const locks = await Promise.all(
    names.map((name, index) => engine.inspect(name, index % 2 ? { maxWaiters: 2 } : undefined)),
  )
  const all = await createHoldfast({ engine }).status()
  return { locks, all, shop: await createHoldfast({ engine, namespace: 'shop' }).status() }
}

/** The current engine reads first, so that it finds the expired entries still in place. */
async function expectSameReports(url: string, readerUrl = url) {
  expect(await read({ connect }, readerUrl, true)).toEqual(await read(released, readerUrl, true))
  const current = await read({ connect }, url, false)
  expect(current).toEqual(await read(released, url, false))
  expect(current.all.locks.length).toBeGreaterThan(5)
  return current.all
}

async function newDatabase(): Promise<string> {
  const url = (await cluster.database('status'))()
  await setTime(url, 0)
  return url
}

it('is the same while entries expire, with guarded transactions', async () => {
  const url = await newDatabase()
  const holders = await populate(url)
  const guard = await openClient(url)
  await guard.query('BEGIN')
  for (const { identity } of holders.filter((_, index) => index % 4 === 0)) {
    const key = `hashtextextended($1, ${ADVISORY_CLASS})`
    await guard.query(`SELECT pg_advisory_xact_lock_shared(${key})`, [identity])
  }
  for (const seconds of [0, 5, 22, 55]) {
    await setTime(url, seconds)
    expect((await expectSameReports(url)).jobs).not.toEqual([])
  }
})

it.each([
  ['deleted holders', 'DELETE FROM holdfast.holder WHERE joined % 2 = 1'],
  ['deleted waiters', 'DELETE FROM holdfast.waiter WHERE joined % 2 = 1'],
  ['deleted locks', "DELETE FROM holdfast.lock WHERE name ~ '[1-3]$'"],
  ['waiters that fit', "UPDATE holdfast.waiter SET capacity = 9 WHERE lock ~ '[1-5]$'"],
  ['emptied tables', 'TRUNCATE holdfast.lock, holdfast.holder, holdfast.waiter'],
  ['tables that may have been copied', 'UPDATE holdfast.meta SET fence = fence'],
  ['damaged text', "UPDATE holdfast.lock SET about = '{'; UPDATE holdfast.waiter SET about = ''"],
])('is the same with %s', { tags: ['full'] }, async (_, damage) => {
  const url = await newDatabase()
  await populate(url)
  await sql(url, `${damage}; UPDATE holdfast.lock SET quiet_us = 0 WHERE name ~ '[0-7]$'`)
  await expectSameReports(url)
})

it('is the same after a crash, during and after the recovery pause', async () => {
  await using server = await startPostgres()
  await setTime(server.url, 0)
  await populate(server.url)
  await crash(server)
  expect((await expectSameReports(server.url)).recovery?.scope).toBe('server')
  await setTime(server.url, 1000)
  expect((await expectSameReports(server.url)).recovery?.scope).toBe('lock')
})

it('is the same through PgBouncer', { tags: ['pgbouncer', 'full'] }, async () => {
  const url = await newDatabase()
  await populate(url)
  await setTime(url, 5)
  await using pooler = await startPgBouncer(cluster.server)
  await expectSameReports(new URL(new URL(url).pathname, pooler.url).href)
})

/** Resolves to the URLs of a role with `privileges` and of a read-only one. Neither can upgrade. */
async function withRoles(version: number, privileges: string): Promise<[string, string, string]> {
  const url = await cluster.database('roles')
  const [app, reader] = [await cluster.user('app'), await cluster.user('reader')]
  await setTime(url(), 0)
  if (version < SCHEMA_VERSION) await sql(url(), releasedSchema(version))
  else await (await connect(url(), OPTIONS)).close()
  await sql(
    url(),
    `REVOKE EXECUTE ON ALL FUNCTIONS IN SCHEMA holdfast FROM PUBLIC;
    GRANT USAGE ON SCHEMA holdfast TO ${app}, ${reader};
    GRANT SELECT ON ALL TABLES IN SCHEMA holdfast TO ${reader};
    GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA holdfast TO ${app};
    ${privileges.replace('$role', app)}`,
  )
  const logged = cluster.server.log().length
  onTestFinished(() => expect(cluster.server.log().slice(logged)).not.toContain('ERROR'))
  return [url(), url(app), url(reader)]
}

async function expectSameOnSchema(version: number): Promise<void> {
  const tables = 'GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA holdfast TO $role'
  const [owner, app, reader] = await withRoles(version, tables)
  const isUsable = version >= OLDEST_USABLE_VERSION
  await populate(app, version > 2, isUsable ? { connect } : released)
  for (const seconds of [0, 22]) {
    await setTime(owner, seconds)
    if (isUsable) await expectSameReports(app, reader)
    else expect(await read({ connect }, reader, true)).toEqual(await read(released, reader, true))
  }
}

it('is the same with the documented roles', () => expectSameOnSchema(SCHEMA_VERSION))

it.each([1, 2, 3, 4, 5, 6])(
  'is the same on schema version %i',
  { tags: ['full'] },
  expectSameOnSchema,
)

it('is the same for a role that may only execute the functions', async () => {
  const [, app, reader] = await withRoles(
    SCHEMA_VERSION,
    `DO $$ DECLARE f regprocedure; BEGIN
      FOR f IN SELECT oid FROM pg_proc WHERE pronamespace = 'holdfast'::regnamespace LOOP
        EXECUTE format('ALTER FUNCTION %s SECURITY DEFINER', f);
      END LOOP; END $$`,
  )
  await populate(app)
  await expectSameReports(app, reader)
})
