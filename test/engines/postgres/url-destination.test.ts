// @module-tag postgresql
// @module-tag isolated
import { connect } from 'holdfast'
import { afterEach, expect, it, vi } from 'vitest'
import { loadBuild } from '../../package/operator.ts'
import { NEWEST_RELEASE } from '../../support/package/releases.ts'
import { warningsDuring } from '../hosted/ordinary-day.ts'
import { databases } from './databases.ts'
import { sql } from './recovery/helpers.ts'

const cluster = databases()

afterEach(() => vi.unstubAllEnvs())

const hasSchema = (url: string) => sql(url, "SELECT to_regnamespace('holdfast') IS NOT NULL")

/** A database that `pg` selects for a URL without a path, and another one. */
async function twoDatabases() {
  const [selected, named] = [await cluster.database('selected'), await cluster.database('named')]
  vi.stubEnv('PGDATABASE', selected.databaseName)
  return { selected, named, server: `postgres://holdfast@127.0.0.1:${cluster.server.port}` }
}

/** The refusal must leave the database untouched, and its remedy must keep the running locks. */
async function expectSafeRefusal(
  database: string,
  url: string,
  message: string,
  followRemedy: () => string,
): Promise<void> {
  await expect(connect(url)).rejects.toMatchObject({
    name: 'TypeError',
    message: expect.stringContaining(message),
  })
  expect(await hasSchema(database)).toBe(false)

  await using old = await (await loadBuild(NEWEST_RELEASE)).connect(url)
  await using current = await connect(followRemedy())
  await old.mutex('a').acquire()
  await current.mutex('b').acquire()
  expect(await current.mutex('a').tryAcquire()).toBeNull()
  expect(await old.mutex('b').tryAcquire()).toBeNull()
}

it.each(['dbname', 'database', 'service'])(
  'refuses ?%s= for another database, and keeps the locks once it is removed',
  { tags: ['releases'] },
  async (name) => {
    const { selected, named, server } = await twoDatabases()
    const url = `${server}?${name}=${named.databaseName}`
    await expectSafeRefusal(selected(), url, `only remove "${name}"`, () => server)
    expect(await hasSchema(named())).toBe(false)
  },
)

it('refuses hostaddr without a host, and keeps the locks once it is removed', {
  tags: ['releases'],
}, async () => {
  const database = await cluster.database('address')
  vi.stubEnv('PGHOST', undefined)
  // `pg` connects to localhost.
  const url = `postgres:///${database.databaseName}?user=holdfast&port=${cluster.server.port}`
  const withAddress = `${url}&hostaddr=127.0.0.1`
  await expectSafeRefusal(database(), withAddress, 'only remove "hostaddr"', () => url)
})

it('refuses PGREQUIREAUTH without a host, and keeps the locks once it is unset', {
  tags: ['releases'],
}, async () => {
  const database = await cluster.database('variables')
  vi.stubEnv('PGHOST', '127.0.0.1')
  vi.stubEnv('PGREQUIREAUTH', 'scram-sha-256')
  const url = `postgres:///${database.databaseName}?user=holdfast&port=${cluster.server.port}`
  await expectSafeRefusal(database(), url, 'unset the variable', () => {
    vi.stubEnv('PGREQUIREAUTH', undefined)
    return url
  })
})

it('applies PGCHANNELBINDING only if the URL names no host', async () => {
  const database = await cluster.database('variables')
  vi.stubEnv('PGHOST', '127.0.0.1')
  vi.stubEnv('PGCHANNELBINDING', 'require')
  vi.stubEnv('PGREQUIREAUTH', 'scram-sha-256')
  const url = `postgres:///${database.databaseName}?user=holdfast&port=${cluster.server.port}`
  await expect(connect(url)).rejects.toThrow('PGCHANNELBINDING=require needs TLS')
  expect(await hasSchema(database())).toBe(false)
  await using holdfast = await connect(database())
  expect(await holdfast.once('a', () => 1)).toBe(1)
})

it('silently accepts parameters that repeat the database', async () => {
  const database = await cluster.database('repeated')
  const url = `${database()}?dbname=${database.databaseName}&database=${database.databaseName}`
  expect(await warningsDuring(async () => await (await connect(url)).close())).toEqual([])
})
