import { inspect } from 'node:util'
import { MongoClient } from 'mongodb'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { connected, createEngine, type Engine } from '../kit/index.ts'
import { Commands } from './commands.ts'
import { createEngineForUrl } from './create.ts'
import { deploymentFindings, diagnose, type Hello } from './diagnosis.ts'
import type { Db, Document } from './driver.ts'
import { connectMongodb, mongodb } from './index.ts'
import type { Member } from './majority-diagnosis.ts'
import { MongodbStore } from './store.ts'

function connectTo(db: object): Promise<Engine> {
  const source = { databaseName: 'shop', db: () => db as Db, connect: async () => {} }
  return connected(createEngine(new MongodbStore(source, 1000, false)))
}

describe('a MongoDB URL', () => {
  it.each([
    ['mongodb://app:hunter2@a:1,b:2/shop?replicaSet=rs', 'mongodb://a:1,b:2/shop'],
    ['MONGODB://localhost/Shop # production', 'mongodb://localhost:27017/Shop'],
    ['mongodb://localhost/test', 'mongodb://localhost:27017/test'],
    ['mongodb://localhost/?dbName=shop', 'mongodb://localhost:27017/shop'],
    ['mongodb+srv://app:hunter2@db.example.test/shop', 'mongodb+srv://db.example.test/shop'],
  ])('%s is shown without credentials', async (url, address) => {
    const engine = createEngineForUrl(url, {})
    expect(engine.storageLocation).toEqual({ address })
    await engine.close()
  })

  it.each([
    'mongodb:app:hunter2@localhost',
    'mongodb://app:hunter2@',
    'mongodb://app:1/hunter2@localhost/shop',
    'mongodb://app:x@hunter2@localhost/shop',
    'mongodb://app:x@y/hunter2@localhost/shop',
    'mongodb://app:x@y?hunter2=z@localhost/shop',
    'mongodb://app:hunter2%@localhost/shop',
    'mongodb://app:hunter2@localhost/a.b',
  ])('%s is rejected without being quoted', (url) => {
    const create = () => createEngineForUrl(url, {})
    expect(create).toThrow(TypeError)
    expect(create).toThrow(expect.toSatisfy((error) => !inspect(error).includes('hunter2')))
  })

  it.each([
    'mongodb://localhost',
    'mongodb://localhost/',
    'mongodb://localhost/#test',
    'mongodb://test/?appName=a/test',
    'mongodb://test:hunter2@a:1,b:2?authSource=test',
    'mongodb+srv://app:hunter2@db.example.test/?retryWrites=true&w=majority',
  ])('%s is refused because it names no database, and so is its client', (url) => {
    for (const create of [() => createEngineForUrl(url, {}), () => mongodb(new MongoClient(url))]) {
      expect(create).toThrow(TypeError)
      expect(create).toThrow('names no database')
      expect(create).not.toThrow('hunter2')
    }
  })

  it.each([
    'mongodb://localhost/test',
    'mongodb://app:secret@a:1,b:2/test?authSource=admin',
    'mongodb://%2Ftmp%2Fdb.sock/test',
    'mongodb://localhost/?appName=a&dbname=test',
  ])('%s names its database, and gets no warning', async (url) => {
    const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
    onTestFinished(() => warn.mockRestore())
    await createEngineForUrl(url, {}).close()
    await mongodb(new MongoClient(url)).close()
    expect(warn).not.toHaveBeenCalled()
  })

  it('needs no database if the application chooses one in code', async () => {
    const client = new MongoClient('mongodb://localhost')
    for (const given of [client.db('shop'), { db: () => client.db('shop') }]) {
      await expect(mongodb(given).close()).resolves.toBeUndefined()
    }
  })

  it.each([
    ['mongodb://a', ''],
    ['mongodb://app:secret@a/?authsource=users', ''],
    ['mongodb://a/?authMechanism=MONGODB-X509', ''],
    ['mongodb://app:secret@a/?authMechanism=GSSAPI', ''],
    ['mongodb://app:secret@a', ', and the parameter authSource=admin'],
    ['mongodb://app:secret@a/?authMechanism=PLAIN', ', and the parameter authSource=%24external'],
    [
      'mongodb+srv://app:secret@a.example.test',
      ', and the parameter authSource=admin, unless its DNS record sets one',
    ],
  ])('%s gets advice that keeps its login', (url, advice) => {
    expect(() => createEngineForUrl(url, {})).toThrow(`as in mongodb://host/shop${advice}. If`)
  })

  it.each([
    ['retryWrites=true&w=majority&appName=Cluster0', 0],
    ['tls=true&authSource=admin&replicaSet=db-mongodb-fra1', 0],
    ['retryWrites=false&readPreference=secondaryPreferred&w=1&journal=true&wtimeoutMS=900', 0],
    ['readConcernLevel=linearizable', 1],
  ])('with %s gets %i warnings', async (query, count) => {
    const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
    onTestFinished(() => warn.mockRestore())
    await createEngineForUrl(`mongodb://localhost/shop?${query}`, {}).close()
    expect(warn).toHaveBeenCalledTimes(count)
  })

  it('is rejected with the name of an unknown parameter', () => {
    const url = 'mongodb://app:secret@localhost/a?readPreference=nearest&appName=a&nameSpce=b'
    expect(() => createEngineForUrl(url, {})).toThrow('has a parameter "nameSpce" that neither')
  })
})

describe('the deployment', () => {
  const set = { setName: 'rs', isWritablePrimary: true }
  it.each<[Hello, string[]]>([
    [{ ...set, hosts: ['a', 'b', 'c'] }, []],
    [{ ...set, isWritablePrimary: false }, []],
    [{ ...set, hosts: ['a.eu-west-1.docdb.amazonaws.com:27017'] }, ['untested-server']],
    [{ ...set, hosts: ['a.mongo.cosmos.azure.com:10255'] }, ['untested-server']],
    [{ msg: 'isdbgrid' }, ['sharded']],
    [{}, ['standalone']],
  ])('%j has the findings %j', (hello, codes) => {
    const findings = [...deploymentFindings(hello, { databaseName: 'shop' } as Db)]
    expect(findings.map(({ code }) => code)).toEqual(codes)
  })

  /** The codes of a quick diagnosis. Without `members`, the configuration cannot be read. */
  async function codesOf(hello: Hello, members?: readonly Member[]): Promise<string[]> {
    const command = async (request: Document): Promise<Document> => {
      if (!request['replSetGetConfig']) return { ...set, ...hello }
      if (members) return { config: { members } }
      throw Object.assign(new Error('not authorized'), { code: 13 })
    }
    const db = { databaseName: 'shop', command } as unknown as Db
    const commands = new Commands({ db: () => db, connect: async () => {} }, 1000)
    const expected = { ttlMs: 60_000, requestTimeoutMs: 30_000, quick: true }
    const findings = await diagnose(commands, expected, new AbortController().signal)
    return findings.map(({ code }) => code)
  }

  const [arbiter, delayed] = [{ arbiterOnly: true }, { secondaryDelaySecs: 3600 }]
  it.each<[Member[], string[]]>([
    [[{}], []],
    [[{}, arbiter], ['arbiter']],
    [[{}, {}, arbiter], ['arbiter']],
    [[{}, {}, {}, arbiter], ['arbiter']],
    [[{}, {}, {}, {}], []],
    [[{}, {}, {}, {}, arbiter], []],
    [[{}, {}, {}, { ...delayed, votes: 0 }], []],
    [[{}, {}, {}, delayed], ['too-few-replicas']],
    [[{}, {}, {}, {}, delayed], []],
  ])('with the members %j has the findings %j, whichever are hidden', async (members, codes) => {
    expect(await codesOf({ hosts: ['a'], arbiters: ['e'] }, members)).toEqual(codes)
  })

  it.each<[Hello, string[]]>([
    [{ hosts: ['a', 'b'] }, []],
    [{ hosts: ['a', 'b'], arbiters: ['c'] }, ['arbiter']],
    [{ hosts: ['a', 'b', 'c'], arbiters: ['d'] }, ['arbiter']],
    [{ hosts: ['a', 'b', 'c'], passives: ['d'], arbiters: ['e'] }, []],
  ])('%j has the findings %j if its configuration is unreadable', async (hello, codes) => {
    expect(await codesOf(hello)).toEqual(codes)
  })

  it('gets majority writes once a standalone server has joined a replica set', async () => {
    const concerns: unknown[] = []
    const reply = { maxWireVersion: 13, cursor: { firstBatch: [] }, value: { log: [] } }
    const command = async ({ writeConcern }: Document) => {
      if (writeConcern !== undefined) concerns.push(writeConcern)
      return writeConcern === undefined ? reply : { ...reply, operationTime: 1 }
    }
    const db = { databaseName: 'shop', command } as unknown as Db
    const store = new MongodbStore({ db: () => db, connect: async () => {} }, 1000, false)
    const { signal } = new AbortController()
    const append = { name: 'a', request: '', keepMs: 1, listMs: { lock: 0, result: 0, job: 0 } }
    await store.connect(signal)
    await expect(store.append(append, signal)).rejects.toThrow('joined a replica set')
    await store.append(append, signal)
    expect(concerns).toEqual([
      { w: 1, j: true },
      { w: 'majority', j: true },
    ])
  })

  it('is refused if it is older than MongoDB 5.0', async () => {
    const command = async () => ({ maxWireVersion: 9 })
    const db = { databaseName: 'shop', command, collection: () => {} }
    await expect(connectTo(db)).rejects.toMatchObject({
      transient: false,
      message: expect.stringContaining('too old'),
    })
  })
})

describe('a failure to connect', () => {
  it.each([
    [8000, 'user is not allowed to do action [find] on [shop.a]', 'a', /to find;.*"shop"/],
    [
      304,
      "Aggregation stage not supported: '$facet'",
      'a.docdb.amazonaws.com',
      /\$facet.*DocumentDB/,
    ],
  ])('with code %i is permanent and names its cause', async (code, text, host, expected) => {
    const command = async () => ({ maxWireVersion: 13, hosts: [host], cursor: { firstBatch: [] } })
    const collection = () => {
      throw Object.assign(new Error(text), { code })
    }
    const db = { databaseName: 'shop', command, collection }
    await expect(connectTo(db)).rejects.toMatchObject({
      transient: false,
      message: expect.stringMatching(expected),
    })
  })

  it('asks for the URL if a wrapper hides the client of a Db', async () => {
    const db = { databaseName: 'shop', command: vi.fn(), collection: vi.fn() }
    await expect(connectMongodb(db)).rejects.toThrow(
      /cannot read the settings.*Pass the database's URL/,
    )
    expect(db.command).not.toHaveBeenCalled()
  })

  it('names Mongoose if that never connects', async () => {
    const connection = { getClient() {}, on() {}, off() {} }
    await expect(connectMongodb(connection, { connectTimeoutMs: 1000 })).rejects.toThrow(
      'Mongoose is not connected',
    )
  })
})
