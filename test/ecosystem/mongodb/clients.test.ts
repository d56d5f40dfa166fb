// @module-tag full
// @module-tag mongodb
// @module-tag mongodb-clients
import { createRequire } from 'node:module'
import { connect } from 'holdfast'
import { connectMongodb } from 'holdfast/mongodb'
import type { CommandStartedEvent } from 'mongodb'
import { describe, expect, it, onTestFinished } from 'vitest'
import { acquire, queueEntry } from '../../../src/testing/contract/steps.ts'
import {
  LOCKS,
  open,
  openImpatient,
  relayEventsOfCopy,
  sharedServer,
  TIMEOUTS,
} from '../../engines/mongodb/support.ts'
import { until } from '../../support/until.ts'

const load = createRequire(import.meta.url)
const server = sharedServer()

/** Checks that a client shares locks and results with a URL. */
async function expectSharedWith(client: Parameters<typeof open>[0], url: string): Promise<void> {
  const [own, other] = [await open(client), await open(url)]
  const lease = await own.mutex('a').acquire()
  expect(await other.mutex('a').tryAcquire()).toBeNull()
  expect((await own.status()).locks).toHaveLength(1)
  await lease.release()
  await other.once('key', () => 'first')
  expect(await own.once('key', () => 'second')).toBe('first')
  expect((await own.diagnose()).filter(({ severity }) => severity === 'danger')).toEqual([])
  await own.close()
}

describe.each(['mongoose', 'mongoose8'])('%s', (name) => {
  function newMongoose() {
    const mongoose = new (load(name).Mongoose)()
    onTestFinished(() => mongoose.disconnect())
    return mongoose
  }

  it('works with a connection that is still connecting, and with useDb', async () => {
    const url = server.newUrl()
    const connection = newMongoose().createConnection(url)
    const sibling = connection.useDb(name)
    await Promise.all([
      expectSharedWith(connection, url),
      expectSharedWith(sibling, server.running.url.replace('/app', `/${name}`)),
    ])
    expect(connection.readyState).toBe(1)
  })

  it('uses the database of its models if the URL names none', async () => {
    const mongoose = newMongoose()
    await mongoose.connect(server.running.url.replace('/app', '/'), { dbName: `${name}_models` })
    await expectSharedWith(mongoose, server.running.url.replace('/app', `/${name}_models`))
    // Its client does not know that database.
    await expect(open(mongoose.connection.getClient())).rejects.toThrow('names no database')
  })

  it('waits for mongoose.connect(), and follows a reconnection', async () => {
    const [url, mongoose] = [server.newUrl(), newMongoose()]
    const [holdfast] = await Promise.all([open(mongoose), mongoose.connect(url)])
    await using lease = await holdfast.mutex('held').acquire()
    await mongoose.disconnect()
    await mongoose.connect(url)
    await lease.renew()
    expect(await (await open(url)).mutex('held').tryAcquire()).toBeNull()
  })

  it('times out if the connection is never opened, and leaves no listener', async () => {
    const mongoose = newMongoose()
    const listeners = mongoose.connection.listenerCount('open')
    await expect(connect(mongoose, { connectTimeoutMs: 50 })).rejects.toThrow(/connect failed/)
    expect(mongoose.connection.listenerCount('open')).toBe(listeners)
  })

  it('keeps a lock that was acquired inside a transaction that aborts', async () => {
    const [url, mongoose] = [server.newUrl(), newMongoose()]
    mongoose.set('transactionAsyncLocalStorage', true)
    await mongoose.connect(url)
    const holdfast = await open(mongoose.connection)
    const transaction = mongoose.connection.transaction(async () => {
      await holdfast.mutex('a').acquire()
      throw new Error('abort')
    })
    await expect(transaction).rejects.toThrow('abort')
    expect(await (await open(url)).mutex('a').tryAcquire()).toBeNull()
  })
})

it('refuses driver 6.12 before it connects', async () => {
  const client = new (load('mongodb612').MongoClient)(server.newUrl())
  for (const given of [client, client.db()]) {
    await expect(connect(given)).rejects.toThrow(
      new TypeError(
        'Holdfast needs mongodb 6.13 or newer. Upgrade that package, or Mongoose if the client is its own.',
      ),
    )
  }
  expect(client.topology).toBeUndefined()
})

it('refuses driver 6.12 in a Mongoose connection that opens later', async () => {
  const client = await load('mongodb612').MongoClient.connect(server.newUrl())
  onTestFinished(() => client.close())
  const connection = new (load('mongoose8').Mongoose)().createConnection()
  const connecting = connectMongodb(connection)
  Object.assign(connection, { client, db: client.db() }).emit('open')
  await expect(connecting).rejects.toMatchObject({
    transient: false,
    message: expect.stringContaining('needs mongodb 6.13 or newer'),
  })
})

describe('driver 6.13', () => {
  function newClient(url: string, options?: object) {
    const client = new (load('mongodb6').MongoClient)(url, options)
    onTestFinished(() => client.close())
    return client
  }

  it('works with a client that has other BSON options', async () => {
    const url = server.newUrl()
    await expectSharedWith(newClient(url, { promoteValues: false, w: 0 }), url)
  })

  it('returns the connection of a call that times out', async () => {
    const client = relayEventsOfCopy(newClient(server.newUrl()))
    let inUse = 0
    client.on('connectionCheckedOut', () => inUse++).on('connectionCheckedIn', () => inUse--)
    const engine = await openImpatient(client)
    const [member] = server.running.members
    member?.freeze()
    try {
      await expect(acquire(engine, queueEntry('a'))).rejects.toThrow(/did not reply/)
      await until(() => inUse === 0, { what: 'the connection to be returned' })
    } finally {
      member?.thaw()
    }
  })
})

describe.each([
  ['6.13', () => load('mongodb6')],
  ['of Mongoose 8', () => load('mongoose8').mongo],
])("a client's timeoutMS, with the driver %s,", (_, driver) => {
  function newClient(options?: object) {
    const client = new (driver().MongoClient)(server.newUrl(), { timeoutMS: 600_000, ...options })
    onTestFinished(() => client.close())
    return client
  }

  it("applies to the application's commands, but not to those of Holdfast", async () => {
    const client = relayEventsOfCopy(newClient({ monitorCommands: true }))
    const limits: Record<string, number | undefined> = {}
    client.on('commandStarted', ({ commandName, command }: CommandStartedEvent) => {
      limits[commandName] = command['maxTimeMS']
    })
    const holdfast = await open(client)
    await holdfast.mutex('a').run(() => holdfast.status())
    await holdfast.diagnose()
    await client.db().command({ ping: 1 })
    const { ping, ...own } = limits
    expect(ping).toBeGreaterThan(TIMEOUTS.commandTimeoutMs)
    const limit = TIMEOUTS.commandTimeoutMs * 0.95
    expect(own).toMatchObject({ findAndModify: limit, aggregate: limit })
    expect(Object.keys(own)).toEqual(expect.arrayContaining(['createIndexes', 'replSetGetConfig']))
    expect(new Set(Object.values(own))).toEqual(new Set([limit, undefined]))
  })

  it('leaves no blocked write on the server during a backup', async () => {
    const engine = await openImpatient(newClient())
    const primary = await server.running.primary()
    const filter = { currentOp: 1, 'command.findAndModify': LOCKS }
    await primary.command({ fsync: 1, lock: true })
    try {
      await expect(acquire(engine, queueEntry('a'))).rejects.toThrow(/commandTimeoutMs|not reply/)
      const isIdle = async () => (await primary.command(filter))['inprog'].length === 0
      await until(isIdle, { what: 'the server to end the write' })
    } finally {
      await primary.command({ fsyncUnlock: 1 })
    }
  })

  it('is not needed to end reads and writes on a server that does not respond', async () => {
    const client = relayEventsOfCopy(newClient())
    let inUse = 0
    client.on('connectionCheckedOut', () => inUse++).on('connectionCheckedIn', () => inUse--)
    const engine = await openImpatient(client)
    const primary = await server.running.primary()
    primary.freeze()
    try {
      await expect(engine.inspect('a')).rejects.toThrow(/did not reply/)
      await expect(acquire(engine, queueEntry('a'))).rejects.toThrow(/did not reply/)
      await until(() => inUse === 0, { what: 'the connections to be returned' })
    } finally {
      primary.thaw()
    }
  })
})
