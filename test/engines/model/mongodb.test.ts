// @module-tag full
// @module-tag mongodb

import type { Engine } from 'holdfast'
import { createEngine } from 'holdfast/engine'
import type { ContractEnvironment } from 'holdfast/testing'
import { type Db, type Document, MongoClient } from 'mongodb'
import { expect, it } from 'vitest'
import type { Db as StoreDb } from '../../../src/engines/mongodb/driver.ts'
import { MongodbStore } from '../../../src/engines/mongodb/store.ts'
import { systemClock } from '../../../src/system/clock.ts'
import { loseReply, withLostReplies } from '../../support/faults/lost-replies.ts'
import { startMongodb } from '../../support/servers/mongodb.ts'
import { realTime } from '../contract/real-time.ts'
import { engineModel } from './model.ts'

const RUNS = Number(process.env['HOLDFAST_MODEL_RUNS'] ?? 15)

/** Far longer than any history takes, so that only a simulated pause expires an entry. */
const SHORT_MS = 60_000

/** A database whose clock, as the engine's commands see it, is ahead by `offsetMs()`. */
function withOffset(db: Db, offsetMs: () => number): StoreDb {
  const shift = <T>(value: T): T => {
    if (value === '$$NOW') return { $add: ['$$NOW', offsetMs()] } as T
    if (Array.isArray(value)) return value.map(shift) as T
    if (value?.constructor !== Object) return value
    return Object.fromEntries(Object.entries(value).map(([key, one]) => [key, shift(one)])) as T
  }
  const shifted = {
    databaseName: db.databaseName,
    async command(command: Document, options: object) {
      const reply = await db.command(shift(command), options)
      if (reply['localTime']) reply['localTime'] = new Date(Number(reply['localTime']) + offsetMs())
      return reply
    },
    collection: (name: string) => ({
      aggregate: (pipeline: Document[], options: object) =>
        db.collection(name).aggregate(shift(pipeline), options),
    }),
  }
  return shifted as unknown as StoreDb
}

it(
  'matches the reference queue on random histories',
  async ({ onTestFinished }) => {
    await using server = await startMongodb()
    const client = new MongoClient(server.url)
    onTestFinished(() => client.close())
    const start = async (): Promise<ContractEnvironment> => {
      let offsetMs = 0
      const db = withOffset(client.db(), () => offsetMs)
      const engines: Engine[] = []
      return {
        ...realTime(systemClock),
        async engine() {
          const store = new MongodbStore({ db: () => db, connect: async () => {} }, 10_000, false)
          const engine = createEngine(store, { commandTimeoutMs: 10_000 })
          engines.push(engine)
          return withLostReplies(engine)
        },
        async advance(ms) {
          offsetMs += ms
        },
        loseReply,
        async stop() {
          await Promise.all(engines.map((engine) => engine.close()))
        },
      }
    }
    const { steps, inconclusive } = await engineModel({
      name: 'mongodb',
      start,
      kinds: ['mutex', 'semaphore', 'read-write', 'election'],
      runs: RUNS,
      file: 'test/engines/model/mongodb.test.ts',
      shortMs: SHORT_MS,
    })
    expect(inconclusive).toBe(0)
    expect(steps).toBeGreaterThan(RUNS * 5)
  },
  120_000 + RUNS * 2000,
)
