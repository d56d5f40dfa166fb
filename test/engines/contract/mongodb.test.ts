import { engineContract } from 'holdfast/testing'
import { afterAll, beforeAll, describe, it } from 'vitest'
import { KIT_GUARANTEES } from '../../../src/engines/shared/guarantees.ts'
import { type MongodbOptions, type RunningMongodb, startMongodb } from '../../support/mongodb.ts'
import { mongodbWorlds } from './mongodb-world.ts'

function contractOn(options: MongodbOptions): void {
  let server: RunningMongodb
  let worlds: ReturnType<typeof mongodbWorlds>
  beforeAll(async () => {
    server = await startMongodb(options)
    worlds = mongodbWorlds(server.url)
  }, 120_000)
  afterAll(async () => {
    await worlds.end()
    await server[Symbol.asyncDispose]()
  })

  // The tests spend most of their time waiting, so they run concurrently.
  engineContract({
    records: true,
    guarantees: KIT_GUARANTEES,
    describe,
    it: it.concurrent,
    name: 'mongodb',
    start: () => worlds.start(),
  })
}

describe('a MongoDB replica set of three', { tags: ['mongodb'] }, () => {
  contractOn({ members: 3 })
})

describe('a standalone MongoDB 5.0', { tags: ['mongodb-5.0'] }, () => {
  contractOn({ standalone: true, version: 'mongodb-5.0' })
})
