// @module-tag postgresql
import { connect, createHoldfast } from 'holdfast'
import { postgres, postgresSchema } from 'holdfast/postgres'
import pg from 'pg'
import { expect, it, onTestFinished, vi } from 'vitest'
import { INSTALLED_VERSION, SCHEMA_VERSION } from '../../../src/engines/postgres/schema.ts'
import { databases, openClient, releasedSchema } from './databases.ts'
import { openOlder } from './older-process.ts'
import { sql, untilTrue } from './recovery/helpers.ts'

const cluster = databases()

const REFUSED = {
  code: 'HOLDFAST_UNSUPPORTED',
  message: expect.stringMatching(/older than version 5.*#upgrading-the-schema$/),
}

/** Installs a schema, and a role with the documented grants, which cannot upgrade it. */
async function install(schema: string) {
  const [url, role] = [await cluster.database('unusable'), await cluster.user('app')]
  await sql(
    url(),
    `${schema}; GRANT USAGE ON SCHEMA holdfast TO ${role};
    GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA holdfast TO ${role}`,
  )
  return { owner: url(), app: url(role) }
}

/** The version, and every row of the schema. */
function contentsOf(url: string): Promise<unknown> {
  return sql(url, `SELECT ${INSTALLED_VERSION} || schema_to_xml('holdfast', true, false, '')::text`)
}

it.each([
  [1, 'a restricted role'],
  [2, 'a restricted role'],
  [3, 'a restricted role'],
  [4, 'a restricted role'],
  [2, 'the owner under a publication'],
  [4, 'the owner under a publication'],
])(
  'refuses version %i to %s, stores nothing, and works after the upgrade',
  async (version, who) => {
    const { owner, app } = await install(releasedSchema(version))
    const url = who === 'a restricted role' ? app : owner
    if (url === owner) await sql(owner, 'CREATE PUBLICATION everything FOR ALL TABLES')
    const [before, logged] = [await contentsOf(owner), cluster.server.log().length]
    await expect(connect(url)).rejects.toMatchObject(REFUSED)

    const pool = new pg.Pool({ connectionString: url })
    onTestFinished(() => pool.end())
    await using lazy = createHoldfast({ engine: postgres(pool) })
    const work = vi.fn(() => 'done')
    for (const call of [
      () => lazy.mutex('a').run(work),
      () => lazy.mutex('a').tryRun(work),
      () => lazy.mutex('a').ownedBy('ann').acquire(),
      () => lazy.once('a', work),
      () => lazy.inspect('a'),
      () => lazy.forceRelease('a'),
      () => lazy.status(),
      () => lazy.endRecovery(),
    ]) {
      await expect(call(), String(call)).rejects.toMatchObject(REFUSED)
    }
    expect(work).not.toHaveBeenCalled()
    expect(await contentsOf(owner)).toBe(before)
    expect(cluster.server.log().slice(logged)).not.toContain('ERROR')

    await sql(owner, postgresSchema())
    expect(await lazy.once('a', work)).toBe('done')
  },
)

it('keeps the locks of an older process through the refusal and the upgrade', {
  tags: ['releases'],
}, async () => {
  const { owner, app } = await install(releasedSchema(4))
  const older = await openOlder(app)
  const lease = await older.mutex('a').acquire()
  await older.once('payment', () => 'first')
  await expect(connect(app)).rejects.toMatchObject(REFUSED)

  await sql(owner, postgresSchema())
  await using current = await connect(app)
  expect(await current.mutex('a').tryAcquire()).toBeNull()
  expect(await current.once('payment', () => 'second')).toBe('first')
  expect(await lease.release()).toBe(true)
  expect((await current.mutex('a').acquire()).fence).toBeGreaterThan(lease.fence)
  expect(await older.mutex('a').tryAcquire()).toBeNull()
})

it('starts all owners that find version 4 at once', async () => {
  const { owner } = await install(releasedSchema(4))
  const start = async (_: unknown, index: number) => {
    await using holdfast = await connect(owner)
    await holdfast.once('a', () => index)
  }
  await Promise.all(Array.from({ length: 8 }, start))
  expect(await sql(owner, `SELECT ${INSTALLED_VERSION}`)).toBe(SCHEMA_VERSION)
})

it("lets an owner wait for another session's upgrade of version 4", async () => {
  const { owner } = await install(releasedSchema(4))
  const migration = await openClient(owner)
  await migration.query(`BEGIN; ${postgresSchema()}`)
  const connecting = connect(owner)
  await untilTrue(owner, "count(*) > 0 FROM pg_locks WHERE locktype = 'advisory' AND NOT granted")
  await migration.query('COMMIT')
  await using holdfast = await connecting
  expect(await holdfast.once('a', () => 1)).toBe(1)
})

it('accepts a current schema that a dump has left without comments', async () => {
  const { app } = await install(
    `${postgresSchema()} COMMENT ON FUNCTION holdfast.release_1(text) IS NULL`,
  )
  await using holdfast = await connect(app)
  expect(await holdfast.once('a', () => 1)).toBe(1)
  expect(await holdfast.diagnose()).toContainEqual(
    expect.objectContaining({ severity: 'note', seen: expect.stringContaining('version comment') }),
  )
})
