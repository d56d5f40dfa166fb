import { randomUUID } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { createHoldfast, type Holdfast } from 'holdfast'
import { mongodb } from 'holdfast/mongodb'
import type { MongoClient, MongoClientOptions } from 'mongodb'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { startRelay } from '../../../scripts/servers/relay.mjs'
import { acquire, queueEntry } from '../../../src/testing/contract/steps.ts'
import { type Certificates, makeCertificates } from '../../support/servers/certificates.ts'
import { type RunningMongodb, startMongodb } from '../../support/servers/mongodb.ts'
import { until } from '../../support/until.ts'
import { stallingAt } from '../hosted/dead-connections.ts'
import { open, openEngine, TIMEOUTS } from './support.ts'

/** The connections with which a client watches one server. */
const MONITORS = 2
const SLOW = { timeout: 60_000 }
const PATIENT = { timeoutMs: 60_000 }

/** Declares the tests of the copy of a client. The file declares the tags `mongodb` and `openssl`. */
export function copyTests(driver: () => typeof MongoClient): void {
  let certificates: Certificates
  let server: RunningMongodb
  let admin: MongoClient
  const urlOf = (user: string, database: string): string =>
    `mongodb://${user}:secret@${server.members[0]?.host}/${database}?authSource=admin`

  beforeAll(async () => {
    certificates = await makeCertificates()
    const { ca, cert, key } = certificates
    writeFileSync(`${key}.both`, readFileSync(cert, 'utf8') + readFileSync(key, 'utf8'))
    const tls = ['--tlsMode=allowTLS', `--tlsCertificateKeyFile=${key}.both`, `--tlsCAFile=${ca}`]
    server = await startMongodb({ standalone: true, args: ['--auth', ...tls] })
    await server.members[0]?.command({ createUser: 'root', pwd: 'secret', roles: ['root'] })
    admin = new (driver())(urlOf('root', 'admin'))
  }, 120_000)
  afterAll(async () => {
    await admin.close()
    await server[Symbol.asyncDispose]()
    await certificates.remove()
  })

  /** A client with its own user and database. */
  async function setUp(options: MongoClientOptions = {}) {
    const name = `app${randomUUID().slice(0, 8)}`
    await admin.db().command({ createUser: name, pwd: 'secret', roles: ['root'] })
    const url = `${urlOf(name, name)}&appName=${name}`
    // The second monitoring connection opens with the first heartbeat.
    const client = new (driver())(url, { heartbeatFrequencyMS: 500, ...options })
    onTestFinished(() => client.close())
    let checkouts = 0
    client.on('connectionCheckOutStarted', () => checkouts++)
    /** The connections of this URL, including those that only monitor the server. */
    const connections = async (): Promise<number> => {
      const current = { $currentOp: { allUsers: true, idleConnections: true } }
      const found = await admin
        .db()
        .aggregate([current, { $match: { appName: name } }])
        .toArray()
      return found.length
    }
    return { name, url, client, connections, checkouts: () => checkouts }
  }

  const burst = (holdfast: Holdfast): Promise<unknown> =>
    Promise.all(Array.from({ length: 40 }, () => holdfast.once(randomUUID(), () => 1)))

  it('uses TLS with certificates in memory, and the login and database of a Db', async () => {
    const { ca, cert, key } = certificates
    const files = { ca: readFileSync(ca), cert: readFileSync(cert), key: readFileSync(key) }
    const { name, client, checkouts } = await setUp({ tls: true, ...files })
    await client.connect()
    const before = checkouts()
    const plain = async (): Promise<number> => {
      const { connections, transportSecurity } = await admin.db().command({ serverStatus: 1 })
      return connections.totalCreated - transportSecurity['1.3'] - transportSecurity['1.2']
    }
    const unencrypted = await plain()
    await (await open(client.db(`${name}_other`))).mutex('a').acquire()
    expect(await plain()).toBe(unencrypted)
    expect(checkouts()).toBe(before)
    expect(await (await open(urlOf('root', `${name}_other`))).mutex('a').tryAcquire()).toBeNull()
  })

  it('refuses a client that names no database before it connects, but not its Db', async () => {
    const { name, connections } = await setUp()
    const [bare, named] = ['', 'test'].map(
      (database) => new (driver())(`${urlOf(name, database)}&appName=${name}`),
    ) as [MongoClient, MongoClient]
    onTestFinished(async () => void (await Promise.all([bare.close(), named.close()])))
    await expect(open(bare)).rejects.toThrow('The MongoClient names no database')
    expect(await connections()).toBe(0)
    await using _lease = await (await open(named)).mutex(name).acquire()
    expect(await (await open(bare.db('test'))).mutex(name).tryAcquire()).toBeNull()
  })

  it('replaces connections that a proxy stalls during authentication', async () => {
    const { url } = await setUp()
    const proxy = stallingAt('saslContinue')
    await using relay = await startRelay(server.members[0]?.port as number, proxy.profile)
    const client = new (driver())(relay.urlFor(url), { maxPoolSize: 1 })
    onTestFinished(() => client.close())
    const engine = mongodb(client, { connectTimeoutMs: 1000, commandTimeoutMs: 500 })
    onTestFinished(() => engine.close())
    const call = () => engine.inspect('a').then(() => true)
    await until(call, { what: 'a reply', ...PATIENT })
    proxy.isStalling = true
    relay.dropConnections()
    await until(
      () =>
        call().then(
          () => false,
          () => proxy.stalled > 0,
        ),
      { what: 'a stall', ...PATIENT },
    )
    proxy.isStalling = false
    await until(call, { what: 'a new connection', ...PATIENT })
  }, 180_000)

  it('shares a copy among instances whose timeouts are computed', async () => {
    const { client, connections } = await setUp({ maxPoolSize: 1 })
    for (let request = 0; request < 20; request++) {
      const holdfast = await open(client, { commandTimeoutMs: 20_000 - 100 * request })
      await holdfast.mutex('a').run(() => {})
      await holdfast.close()
    }
    expect(await connections()).toBeLessThanOrEqual(2 * (1 + MONITORS))
  })

  it("does not end a command after another instance's timeout, and closes every copy", async () => {
    const { name, client, connections } = await setUp()
    const impatient = mongodb(client, { connectTimeoutMs: 300, commandTimeoutMs: 200 })
    onTestFinished(() => impatient.close())
    await until(() => impatient.inspect('a').then(() => true), { what: 'a reply', ...PATIENT })
    const patient = await openEngine(client)
    const slow = { failCommands: ['findAndModify'], blockConnection: true, blockTimeMS: 1000 }
    const failPoint = { configureFailPoint: 'failCommand', mode: { times: 1 } }
    await admin.db().command({ ...failPoint, data: { ...slow, appName: name } })
    expect(await acquire(patient, queueEntry('a'))).toMatchObject({ state: 'held' })
    await client.close()
    await expect.poll(connections, SLOW).toBe(0)
  })

  it('runs neither the constructor nor the methods of a subclass for its copy', async () => {
    const { url } = await setUp()
    const calls: string[] = []
    class Database extends driver() {
      constructor({ uri }: { uri: string }) {
        super(uri)
        calls.push('constructor')
      }
      override connect(): Promise<this> {
        calls.push('connect')
        return super.connect()
      }
      override withSession(): never {
        throw new Error('not allowed')
      }
    }
    const client = new Database({ uri: url })
    onTestFinished(() => client.close())
    await (await open(client)).mutex('a').acquire()
    expect(await (await open(client)).mutex('a').tryAcquire()).toBeNull()
    expect(calls).toEqual(['constructor', 'connect'])
  })

  it('opens nothing while the client is closed, and keeps a lease once it is reopened', async () => {
    const { client, connections, checkouts } = await setUp()
    const holdfast = await open(client, { ttlMs: 600_000 })
    const lease = await holdfast.mutex('a').acquire()
    for (let round = 0; round < 2; round++) {
      await client.close()
      await expect(holdfast.inspect('a')).rejects.toMatchObject({
        transient: false,
        message: expect.stringContaining('the client is closed'),
      })
      await expect.poll(connections, SLOW).toBe(0)
      await client.connect()
      const before = checkouts()
      await lease.renew()
      expect(checkouts()).toBe(before)
    }
    await lease.release()
  })

  it("never uses the client's pool, even if its copy cannot connect or the server restarts", async () => {
    const { client, checkouts } = await setUp({ serverSelectionTimeoutMS: 5000 })
    const holdfast = await open(client, { ttlMs: 600_000 })
    const lease = await holdfast.mutex('a').acquire()
    const [member] = server.members
    const renew = () =>
      until(() => lease.renew().then(() => true), { what: 'a renewal', timeoutMs: 60_000 })
    await client.close()
    await client.connect()
    const before = checkouts()
    // The first attempt of the new copy fails.
    await member?.kill()
    await expect(holdfast.engine.inspect('a')).rejects.toMatchObject({ transient: true })
    await member?.start()
    await renew()
    await member?.restart()
    await renew()
    expect(checkouts()).toBe(before)
  }, 120_000)

  it('reports a login that only its copy is refused, instead of sharing the pool', async () => {
    const { name, client } = await setUp()
    await client.db().collection('orders').findOne()
    await admin.db().command({ updateUser: name, pwd: 'another' })
    await expect(open(client)).rejects.toThrow('authentication failed')
    await admin.db().command({ updateUser: name, pwd: 'secret' })
    expect(await (await open(client)).mutex('a').tryAcquire()).not.toBeNull()
  })

  it('refuses a driver that does not reveal when it closes', async () => {
    const { client, checkouts } = await setUp()
    await client.connect()
    const before = checkouts()
    const hidden: MongoClient = new Proxy(client, {
      has: (target, key) => key !== 'topology' && Reflect.has(target, key),
      get(target, key) {
        if (key === 'connect') return () => target.connect()
        return key === 'topology' ? undefined : Reflect.get(target, key)
      },
    })
    await expect(open(hidden)).rejects.toMatchObject({
      transient: false,
      message: expect.stringContaining("Pass the database's URL"),
    })
    expect(checkouts()).toBe(before)
  })

  it('shares one copy of at most maxPoolSize connections, which ignores minPoolSize', async () => {
    const { client, connections } = await setUp({ minPoolSize: 3, maxPoolSize: 3 })
    await client.connect()
    await expect.poll(connections, SLOW).toBe(3 + MONITORS)
    const instances = Array.from({ length: 5 }, () =>
      createHoldfast({ engine: mongodb(client, TIMEOUTS) }),
    )
    await Promise.all(instances.map(burst))
    await Promise.all(instances.map((holdfast) => holdfast.close()))
    await expect.poll(connections, SLOW).toBe(2 * (3 + MONITORS))
    await client.close()
    await expect.poll(connections, SLOW).toBe(0)
  })

  it.each(['client', 'URL'])(
    'uses up to ten connections for a %s with minPoolSize',
    async (kind) => {
      const { url, client, connections } = await setUp({ minPoolSize: 20 })
      const own = kind === 'client' ? 20 + MONITORS : 0
      if (kind === 'client') await client.connect()
      await expect.poll(connections, SLOW).toBe(own)
      const holdfast = await open(
        kind === 'client' ? client : `${url}&minPoolSize=20&heartbeatFrequencyMS=500`,
      )
      for (let round = 0; round < 5; round++) await burst(holdfast)
      const added = (await connections()) - own
      expect(added).toBeGreaterThan(MONITORS)
      expect(added).toBeLessThanOrEqual(10 + MONITORS)
    },
  )
}
