import { connectMongodb } from 'holdfast/mongodb'
import { engineContract } from 'holdfast/testing'
import { MongoClient } from 'mongodb'
import { afterAll, beforeAll, describe, it } from 'vitest'
import { KIT_GUARANTEES } from '../../../src/engines/shared/guarantees.ts'
import { type MongodbOptions, type RunningMongodb, startMongodb } from '../../support/mongodb.ts'
import { realWorld } from './real-world.ts'

function contractOn(options: MongodbOptions): void {
  let server: RunningMongodb
  let client: MongoClient
  beforeAll(async () => {
    server = await startMongodb(options)
    client = new MongoClient(server.url)
  }, 120_000)
  afterAll(async () => {
    await client.close()
    await server[Symbol.asyncDispose]()
  })

  // The tests spend most of their time waiting, so they run concurrently.
  engineContract({
    records: true,
    guarantees: KIT_GUARANTEES,
    describe,
    it: it.concurrent,
    name: 'mongodb',
    // A busy machine may delay replication.
    start: async () => realWorld(() => connectMongodb(client, { commandTimeoutMs: 10_000 })),
  })
}

describe('a MongoDB replica set of three', { tags: ['mongodb'] }, () => {
  contractOn({ members: 3 })
})

describe('a standalone MongoDB 5.0', { tags: ['mongodb-5.0'] }, () => {
  contractOn({ standalone: true, version: 'mongodb-5.0' })
})
