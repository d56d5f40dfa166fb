// @module-tag isolated
// @module-tag mongodb

import { inspect } from 'node:util'
import type { connect } from 'holdfast'
import { beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { acquire, queueEntry } from '../../../src/testing/contract/steps.ts'
import { enableFailPoint } from '../../support/faults/fail-points.ts'
import { loadRelease } from '../../support/package/release.ts'
import { NEWEST_RELEASE } from '../../support/package/releases.ts'
import { until } from '../../support/until.ts'
import { RECORD, read, store } from '../records/support.ts'
import {
  captureWarnings,
  findings,
  LOCKS,
  newClient,
  open,
  openEngine,
  openImpatient,
  relayEventsOfCopy,
  sharedServer,
  TIMEOUTS,
} from './support.ts'

const PASSWORD = 'hunter2'
const server = sharedServer({ standalone: true, args: ['--auth'] })
const urlFor = (user: string, database: string, password = PASSWORD): string =>
  `mongodb://${user}:${password}@${server.running.members[0]?.host}/${database}?authSource=admin`
const asRoot = () => newClient(urlFor('root', 'admin')).db()

async function failureOf(call: Promise<unknown> | undefined): Promise<string> {
  const error = await call?.then(
    () => undefined,
    (reason: unknown) => reason,
  )
  expect(error).toMatchObject({ code: 'HOLDFAST_ENGINE_FAILED', transient: false })
  const text = inspect(error, { depth: null, showHidden: true })
  expect(text).not.toMatch(/hunter|secret/)
  return text
}

/** Creates a user with these privileges on the collection in the database of the same name. */
async function createUser(name: string, actions: string[]): Promise<string> {
  const privileges = [{ resource: { db: name, collection: LOCKS }, actions }]
  await asRoot().command({ createRole: name, privileges, roles: [] })
  await asRoot().command({ createUser: name, pwd: PASSWORD, roles: [name] })
  return urlFor(name, name)
}

beforeAll(async () => {
  await server.running.members[0]?.command({ createUser: 'root', pwd: PASSWORD, roles: ['root'] })
})

it('names a replica set to which the server does not belong', async () => {
  const url = `${urlFor('root', 'a')}&replicaSet=other&serverSelectionTimeoutMS=500`
  // On a stalled machine, the selection can time out before the server's first reply.
  await until(
    async () => {
      const error = await openEngine(url).catch(String)
      return typeof error === 'string' && error.includes('belongs to the replica set "other"')
    },
    { what: 'an error that names the replica set', timeoutMs: 30_000 },
  )
})

describe('privileges', () => {
  it('explains missing and wrong credentials', async () => {
    expect(await failureOf(openEngine(server.running.url))).toMatch(/requires authentication/)
    expect(await failureOf(openEngine(urlFor('root', 'a', 'hunter3')))).toMatch(/authSource/)
    const ambiguous = urlFor('root', 'a').replace('=admin', '=team@shop')
    expect(await failureOf(openEngine(ambiguous))).toMatch(/AuthenticationFailed, whose details/)
  })

  it('refuses a URL or client that names no database, and stores nothing', async () => {
    const bare = urlFor('root', '')
    const client = newClient(bare)
    for (const target of [bare, client]) {
      await expect(open(target)).rejects.toThrow(TypeError)
      await expect(open(target)).rejects.toThrow('names no database')
    }
    expect(await client.db().listCollections().toArray()).toEqual([])
  })

  it(`advises a URL and a Db that keep the login, locks and results of ${NEWEST_RELEASE}`, {
    tags: ['releases'],
  }, async () => {
    captureWarnings()
    const released = await loadRelease<{ connect: typeof connect }>(NEWEST_RELEASE, ['index.ts'])
    const bare = urlFor('root', '').replace(/\/\?.*/, '')
    const db = newClient(bare).db()
    onTestFinished(async () => void (await db.dropDatabase()))
    const refusal = (await open(bare).catch(String)) as string
    const [, query, database] = /(authSource=\w+).*"(\w+)"/.exec(refusal) ?? []
    const advised = [`${bare}/${database}?${query}`, newClient(bare).db(database)]
    for (const oldTarget of [bare, newClient(bare)]) {
      await using old = await released.connect(oldTarget, TIMEOUTS)
      await old.once('invoice', () => 'old')
      for (const target of advised) {
        const current = await open(target)
        expect(await old.mutex('a').run(() => current.mutex('a').tryAcquire())).toBeNull()
        expect(await current.mutex('a').run(() => old.mutex('a').tryAcquire())).toBeNull()
        expect(await current.once('invoice', () => 'new')).toBe('old')
      }
    }
    expect(await failureOf(openEngine(`${bare}/${database}`))).toMatch(/authentication failed/)
  })

  it('works without creating indexes, and prints a command that creates them', async () => {
    const warnings = captureWarnings()
    const url = await createUser('least', ['find', 'insert', 'update', 'listIndexes'])
    const engine = await openEngine(url)
    await store(engine, 'a')
    expect(await read(engine, 'a')).toBe(RECORD.value)
    expect(warnings).toEqual([expect.stringContaining('lacks 4 of its indexes')])
    const advice = (await findings(engine))['missing-index'] ?? ''
    const [, database, command = ''] = /DB\("(\w+)"\)\.runCommand\((.*)\)$/.exec(advice) ?? []
    await asRoot().client.db(database).command(JSON.parse(command))
    expect(Object.keys(await findings(await openEngine(url)))).toEqual(['standalone'])
    expect(warnings).toHaveLength(1)
  })

  it('needs only find to read, and does not quote a write that is refused', async () => {
    const url = await createUser('reader', ['find'])
    const reader = await open(url, { readOnly: true })
    await (await open(urlFor('root', 'reader'))).mutex('a').acquire()
    expect((await reader.status()).locks).toHaveLength(1)

    const engine = await openEngine(await createUser('revoked', ['find', 'insert', 'update']))
    const entry = queueEntry('a')
    await acquire(engine, entry)
    await asRoot().command({ revokeRolesFromUser: 'revoked', roles: ['revoked'] })
    expect(await failureOf(engine.records?.write(entry, RECORD))).toMatch(/not authorized/)
  })

  it('does not quote a document that fails validation', async () => {
    const engine = await openEngine(urlFor('root', 'validated'))
    const entry = queueEntry('a')
    await acquire(engine, entry)
    const validator = { log: { $size: 1 } }
    await asRoot().client.db('validated').command({ collMod: LOCKS, validator })
    expect(await failureOf(engine.records?.write(entry, RECORD))).toMatch(/failed validation/)
  })
})

it('returns no state that is not in the journal yet', async () => {
  const url = urlFor('root', 'journal')
  const [writer, reader] = [await openEngine(url), await openImpatient(url)]
  const admin = asRoot()
  const paused = await enableFailPoint([admin], 'pauseJournalFlusherBeforeFlush')
  await paused.entered()
  const grant = acquire(writer, queueEntry('a'))
  try {
    const locks = admin.client.db('journal').collection(LOCKS)
    await until(() => locks.findOne(), { what: 'the write to be visible' })
    await expect(reader.inspect('a')).rejects.toMatchObject({ transient: true })
  } finally {
    await paused.disable()
  }
  expect(await grant).toMatchObject({ state: 'held' })
})

it('keeps a lease through a crash', async () => {
  const holdfast = await open(urlFor('root', 'crash'), { ttlMs: 600_000 })
  await using lease = await holdfast.mutex('a').acquire()
  await server.running.members[0]?.restart()
  await until(() => lease.renew().then(() => true), { what: 'a renewal', timeoutMs: 60_000 })
  expect(await holdfast.mutex('a').tryAcquire()).toBeNull()
}, 120_000)

it('drops the connections of calls that time out, and closes while the server is frozen', async () => {
  const url = urlFor('root', 'frozen')
  const client = relayEventsOfCopy(newClient(url))
  let inUse = 0
  client.on('connectionCheckedOut', () => inUse++).on('connectionCheckedIn', () => inUse--)
  const engine = await openImpatient(client)
  const own = await openEngine(url)
  const [member] = server.running.members
  member?.freeze()
  try {
    const calls = Array.from({ length: 50 }, (_, n) =>
      n % 2 ? engine.inspect(`${n}`) : acquire(engine, queueEntry(`${n}`)),
    )
    for (const { status } of await Promise.allSettled(calls)) expect(status).toBe('rejected')
    await until(() => inUse === 0, { what: 'the connections to be returned' })
    const pending = own.inspect('a').catch(() => 'rejected')
    await own.close()
    expect(await pending).toBe('rejected')
  } finally {
    member?.thaw()
  }
})
