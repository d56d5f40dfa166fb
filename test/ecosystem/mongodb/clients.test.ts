// @module-tag full
// @module-tag mongodb
// @module-tag mongodb-clients
import { createRequire } from 'node:module'
import { connect } from 'holdfast'
import { describe, expect, it, onTestFinished } from 'vitest'
import { acquire, queueEntry } from '../../../src/testing/contract/steps.ts'
import { open, openImpatient, sharedServer } from '../../engines/mongodb/support.ts'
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
    const client = newClient(server.newUrl())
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
