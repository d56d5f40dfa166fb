// The baselines on MongoDB.
import { randomUUID } from 'node:crypto'
import { BARE_LOCK } from './raw.mjs'
import { retriedLocks } from './retried.mjs'

/** Two majority writes to one document, without a lease, fencing token or queue. */
async function openBare({ url }) {
  const { MongoClient } = await import('mongodb')
  const client = await new MongoClient(url, { w: 'majority' }).connect()
  const locks = client.db().collection('bare')
  const replace = (_id, holder, next) =>
    locks.updateOne({ _id, holder }, { $set: { holder: next } })
  return {
    lock(name) {
      const inserted = locks.insertOne({ _id: name, holder: null })
      return {
        async acquire(holder = randomUUID()) {
          await inserted
          const { modifiedCount } = await replace(name, null, holder)
          if (modifiedCount === 0) throw new Error(`${name} is already held`)
          return holder
        },
        release: (holder) => replace(name, holder, null),
      }
    },
    close: () => client.close(),
  }
}

export const POLLED_DOCUMENT = 'polled document'

const DUPLICATE_KEY = 11_000

/**
 * The retried row of MongoDB, which has no lock of its own.
 * @param {{ url: string }} options
 */
async function openPolled({ url }) {
  const { MongoClient } = await import('mongodb')
  const client = await new MongoClient(url, { w: 'majority' }).connect()
  const locks = client.db().collection('polled')
  return retriedLocks({
    insert: (_id) =>
      locks.insertOne({ _id }).catch((error) => {
        if (error.code !== DUPLICATE_KEY) throw error
      }),
    remove: (_id) => locks.deleteOne({ _id }),
    close: () => client.close(),
  })
}

/** @type {import('./index.mjs').Contender[]} */
export const mongodbContenders = [
  { name: BARE_LOCK, kind: 'baseline', engine: 'mongodb', open: openBare },
  { name: POLLED_DOCUMENT, kind: 'baseline', engine: 'mongodb', open: openPolled },
]
