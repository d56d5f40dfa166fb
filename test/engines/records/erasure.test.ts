/** Erases tenants, and searches everything that each engine has stored. */
import { createHoldfast, type Holdfast } from 'holdfast'
import { scheduleEach } from 'holdfast/schedule'
import { describe, expect, it, onTestFinished } from 'vitest'
import { loadBinding } from '../../../src/engines/sqlite/driver/binding.ts'
import { acquire, queueEntry } from '../../../src/testing/contract/steps.ts'
import { CliSandbox } from '../../cli/support.ts'
import { records, warningsOf } from '../../support/jobs/jobs.ts'
import { startMongodb } from '../../support/servers/mongodb.ts'
import { startMysql } from '../../support/servers/mysql.ts'
import { startPostgres } from '../../support/servers/postgres.ts'
import { startServer } from '../../support/servers/servers.ts'
import { until } from '../../support/until.ts'
import { newClient } from '../mongodb/support.ts'
import { openConnection } from '../mysql/support.ts'
import { sql } from '../postgres/recovery/helpers.ts'
import { RECORD } from './support.ts'

const MINUTE = 60_000
const DAY = 86_400_000
const options = { namespace: 'shop', ttlMs: 60_000, requestTimeoutMs: 30_000 }

/** A key, row or document. Without `expiresAt`, another row decides when it is deleted. */
interface Item {
  readonly place: string
  readonly text: string
  readonly expiresAt?: number | undefined
}

interface Storage {
  readonly url: string
  readonly dump: () => Promise<Item[]>
}

type Row = Record<string, unknown>

const textOf = (row: Row): string => Object.values(row).join(' ')

async function redis(): Promise<Storage> {
  const server = await startServer()
  onTestFinished(() => server.stop())
  const readers: Record<string, (key: string) => Promise<unknown>> = {
    string: (key) => server.call('get', key),
    hash: (key) => server.call('hgetall', key),
    zset: (key) => server.call('zrange', key, '0', '-1'),
    none: async () => '',
  }
  const read = async (key: string): Promise<Item> => {
    const place = String(await server.call('type', key))
    const text = `${key} ${JSON.stringify(await (readers[place] as (key: string) => unknown)(key))}`
    return { place, text, expiresAt: Date.now() + Number(await server.call('pttl', key)) }
  }
  const dump = async () =>
    await Promise.all(((await server.call('keys', '*')) as string[]).map(read))
  return { url: server.url, dump }
}

async function postgres(): Promise<Storage> {
  const server = await startPostgres()
  onTestFinished(() => server[Symbol.asyncDispose]())
  const select = async <T>(query: string): Promise<T[]> =>
    (await sql(server.url, `SELECT json_agg(t) FROM (${query}) t`)) as T[]
  async function dump(): Promise<Item[]> {
    const tables = "SELECT tablename FROM pg_tables WHERE schemaname = 'holdfast'"
    const queries = (await select<{ tablename: string }>(tables)).map(
      ({ tablename }) => `SELECT '${tablename}' AS place, r::text AS text,
        (to_json(r) ->> 'expires_us')::bigint / 1000 AS "expiresAt" FROM holdfast.${tablename} r`,
    )
    return await select<Item>(queries.join(' UNION ALL '))
  }
  return { url: server.url, dump }
}

async function sqlite(): Promise<Storage> {
  const sandbox = new CliSandbox()
  onTestFinished(() => sandbox.dispose())
  const path = `${sandbox.state}/locks.db`
  async function dump(): Promise<Item[]> {
    const connection = loadBinding()(path)
    onTestFinished(() => connection.close())
    const select = (query: string) => connection.prepare(query).all() as Row[]
    return select("SELECT name FROM sqlite_schema WHERE type = 'table'").flatMap(({ name }) =>
      select(`SELECT * FROM ${name as string}`).map((row) => ({
        place: name as string,
        text: textOf(row),
        expiresAt: row['expires_ms'] as number | undefined,
      })),
    )
  }
  return { url: `sqlite:${path}`, dump }
}

async function mysql(flavor: 'mysql' | 'mariadb'): Promise<Storage> {
  const server = await startMysql({ flavor })
  onTestFinished(() => server[Symbol.asyncDispose]())
  async function dump(): Promise<Item[]> {
    const connection = await openConnection(server.url)
    const select = async (query: string) => (await connection.query(query))[0] as Row[]
    // A compaction moves a record from one table to another.
    await select('START TRANSACTION WITH CONSISTENT SNAPSHOT')
    const items: Item[] = []
    for (const place of (await select('SHOW TABLES')).map(textOf)) {
      for (const row of await select(`SELECT * FROM ${place}`)) {
        const expiresAt = 'keep_until' in row ? Number(row['keep_until']) * 1000 : undefined
        items.push({ place, text: textOf(row), expiresAt })
      }
    }
    await select('COMMIT')
    return items
  }
  return { url: server.url, dump }
}

async function mongodb(): Promise<Storage> {
  const server = await startMongodb()
  onTestFinished(() => server[Symbol.asyncDispose]())
  async function dump(): Promise<Item[]> {
    const items: Item[] = []
    for (const collection of await newClient(server.url).db().collections()) {
      for await (const document of collection.find()) {
        const [place, text] = [collection.collectionName, JSON.stringify(document)]
        items.push({ place, text, expiresAt: Number(document['expiresAt']) })
      }
    }
    return items
  }
  return { url: server.url, dump }
}

function open(url: string): Holdfast {
  const holdfast = createHoldfast({ url, ...options })
  onTestFinished(() => holdfast.close())
  return holdfast
}

/** In capitals, so that a search for the name does not find it. */
const errorOf = (id: string): string => `No mailbox ${id.toUpperCase()}@example.com`

/** Each tenant fails once more than the one before, so that their logs are compacted unevenly. */
async function failAndSwitchOff(url: string, ids: readonly string[]): Promise<void> {
  // It warns that the list has lost every row.
  const worker = warningsOf(open(url), [])
  const runs = new Map(ids.map((id, index) => [id, index + 1]))
  const list = () => [...runs.keys()].map((id) => ({ id, everyMs: 1000 }))
  scheduleEach(worker, 'report', { list, refreshMs: 200, onError() {} }, ({ row: { id } }) => {
    const left = (runs.get(id) ?? 1) - 1
    if (left > 0) runs.set(id, left)
    else runs.delete(id)
    throw new Error(errorOf(id))
  })
  const isOff = async () =>
    (await worker.jobs()).filter((job) => job.offSince).length === ids.length
  await until(isOff, { what: 'every row to be off', timeoutMs: 120_000, everyMs: 200 })
  await worker.close()
}

/** `places` has each place that keeps the name, and for how long if it stores an expiry. */
async function eraseTenants(storage: Storage, places: Record<string, number | null>) {
  const { url } = storage
  const ids = ['kept', 'ann', 'bob', 'carol', 'dave', 'erin'].map((id) => `tenant-${id}`)
  const [kept, byCommand, ...others] = ids as [string, string, ...string[]]
  const containing = (items: Item[], part: string) =>
    items.filter(({ text }) => text.includes(part))
  const withError = (items: Item[]) => ids.filter((id) => containing(items, errorOf(id)).length > 0)
  const withControls = (items: Item[]) =>
    ids.filter((id) => containing(containing(items, 'job-controls'), id).length > 0)

  await failAndSwitchOff(url, ids)
  const operator = open(url)
  for (const id of ids) await operator.pauseJob(`report:${id}`)
  const before = await storage.dump()
  expect([withError(before), withControls(before)]).toEqual([ids, ids])

  const sandbox = new CliSandbox()
  onTestFinished(() => sandbox.dispose())
  const retire = async (id: string): Promise<void> => {
    const name = `report:${id}`
    await operator.resumeJob(name)
    if (id === byCommand) {
      const args = ['jobs', '--forget', name, '--url', url, '--namespace', options.namespace]
      expect(await sandbox.runInProcess(args)).toMatchObject({ code: 0 })
    } else expect(await operator.retireJob(name)).toEqual({ status: 'forgotten' })
    // At once, because the calls for another tenant could compact the controls by chance.
    const items = await storage.dump()
    expect([...withError(items), ...withControls(items)]).not.toContain(id)
  }
  await Promise.all([byCommand, ...others].map(retire))

  const after = await storage.dump()
  expect([withError(after), withControls(after)]).toEqual([[kept], [kept]])
  expect((await operator.jobs()).map(({ name }) => name)).toEqual([`report:${kept}`])
  for (const id of [byCommand, ...others]) {
    const items = containing(after, id)
    expect(items.map(({ place }) => place).sort()).toEqual(Object.keys(places).sort())
    for (const { place, expiresAt } of items) {
      const keepMs = places[place]
      if (keepMs === null) continue
      // The margin covers this test's duration, and MySQL's rounding to seconds.
      expect(Math.abs(Number(expiresAt) - Date.now() - Number(keepMs))).toBeLessThan(2 * MINUTE)
    }
  }
}

describe('retireJob and --forget leave no error or control, and the name for a known time', () => {
  const LOG = { holdfast_lock: 90 * DAY, holdfast_snapshot: null }
  const TABLES = { record: 5 * MINUTE, lock: null }

  it('on Redis', { tags: ['redis'] }, async () => {
    await eraseTenants(await redis(), { hash: 5 * MINUTE, string: 5 * MINUTE })
  })

  it('on PostgreSQL', { tags: ['postgresql'] }, async () => {
    await eraseTenants(await postgres(), TABLES)
  })

  it('on SQLite', async () => {
    await eraseTenants(await sqlite(), TABLES)
  })

  it('on MySQL', { tags: ['mysql'] }, async () => {
    await eraseTenants(await mysql('mysql'), LOG)
  })

  it('on MariaDB', { tags: ['mariadb', 'full'] }, async () => {
    await eraseTenants(await mysql('mariadb'), LOG)
  })

  it('on MongoDB', { tags: ['mongodb'] }, async () => {
    await eraseTenants(await mongodb(), { holdfast_locks: 90 * DAY })
  })
})

describe('forgetJob deletes a history that has expired, but is still stored', () => {
  async function forgetExpired({ url, dump }: Storage): Promise<void> {
    const holdfast = open(url)
    const isStored = async () => (await dump()).some(({ text }) => text.includes('secret'))
    const entry = queueEntry('job')
    await acquire(holdfast.engine, entry)
    await records(holdfast).write(entry, { ...RECORD, kind: 'job', keepMs: 1000 })
    await holdfast.engine.release(entry)
    const hasExpired = async () => (await records(holdfast).read('job', 'job')).value === null
    await until(hasExpired, { what: 'the expiry' })
    expect(await isStored()).toBe(true)
    expect(await holdfast.forgetJob('job')).toBe(false)
    expect(await isStored()).toBe(false)
  }

  it('on PostgreSQL', { tags: ['postgresql'] }, async () => await forgetExpired(await postgres()))
  it('on SQLite', async () => await forgetExpired(await sqlite()))
})
