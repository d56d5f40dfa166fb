// Baselines on Redis: the fewest commands that exclude other holders.
import { randomUUID } from 'node:crypto'

const COMPARE_AND_DELETE = `
if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end
return 0`

/** @param {string} url */
export async function connectIoredis(url, enableAutoPipelining = false) {
  const { Redis } = await import('ioredis')
  const client = new Redis(url, { enableAutoPipelining })
  return { client, close: async () => client.disconnect() }
}

async function openRawIoredis({ url, ttlMs = 10_000 }) {
  const { client } = await connectIoredis(url)
  const sha = await client.script('LOAD', COMPARE_AND_DELETE)
  return rawLocks(client, sha, ttlMs)
}

async function openRawCluster({ nodeUrls, ttlMs = 10_000 }) {
  const { Cluster } = await import('ioredis')
  const client = new Cluster(nodeUrls)
  await client.ping()
  const [sha] = await Promise.all(
    client.nodes('master').map((node) => node.script('LOAD', COMPARE_AND_DELETE)),
  )
  return rawLocks(client, sha, ttlMs)
}

function rawLocks(client, sha, ttlMs) {
  return {
    lock: (name) => ({
      async acquire(identity = randomUUID()) {
        const reply = await client.set(name, identity, 'PX', ttlMs, 'NX')
        if (reply !== 'OK') throw new Error(`${name} is already held`)
        return identity
      },
      release: (identity) => client.evalsha(sha, 1, name, identity),
    }),
    close: async () => client.disconnect(),
  }
}

/** One token in a list: the process that pops it has the lock, and pushes it to pass it on. */
async function openToken({ url }) {
  const { client } = await connectIoredis(url)
  return {
    create: (name) => client.rpush(name, 'token'),
    lock: (name) => ({
      acquire: () => client.blpop(name, 0),
      release: () => client.rpush(name, 'token'),
    }),
    close: async () => client.disconnect(),
  }
}

/** An in-process queue, with the raw commands for each caller. */
async function openQueue(options) {
  const raw = await openRawIoredis(options)
  const queues = new Map()
  const next = (queue) => {
    const first = queue.shift()
    if (first) first()
    else queue.busy = false
  }
  return {
    lock(name) {
      const lock = raw.lock(name)
      if (!queues.has(name)) queues.set(name, Object.assign([], { busy: false }))
      const queue = queues.get(name)
      return {
        async acquire() {
          if (queue.busy) await new Promise((resolve) => queue.push(resolve))
          queue.busy = true
          return await lock.acquire()
        },
        async release(identity) {
          await lock.release(identity)
          next(queue)
        },
      }
    },
    close: raw.close,
  }
}

/** @param {Promise<unknown>[]} replies */
function majority(replies) {
  let missing = Math.floor(replies.length / 2) + 1
  return new Promise((resolve, reject) => {
    for (const reply of replies) reply.then(() => --missing === 0 && resolve(), reject)
  })
}

/** Sends the raw commands to every node and waits for a majority. */
async function openRawQuorum({ nodeUrls }) {
  const nodes = await Promise.all(nodeUrls.map((url) => openRawIoredis({ url })))
  return {
    lock(name) {
      const locks = nodes.map((node) => node.lock(name))
      return {
        async acquire(identity = randomUUID()) {
          await majority(locks.map((lock) => lock.acquire(identity)))
          return identity
        },
        release: (identity) => majority(locks.map((lock) => lock.release(identity))),
      }
    },
    close: () => Promise.all(nodes.map((node) => node.close())),
  }
}

export const RAW = 'raw ioredis'
export const BARE_LOCK = 'bare lock'
export const BLPOP = 'BLPOP token'
export const LOCAL_QUEUE = 'local queue + raw'

/** @type {import('./index.mjs').Contender[]} */
export const rawContenders = [
  { name: RAW, open: openRawIoredis },
  { name: RAW, engine: 'cluster', open: openRawCluster },
  { name: RAW, engine: 'quorum', open: openRawQuorum },
  { name: BLPOP, singleCaller: true, open: openToken },
  { name: LOCAL_QUEUE, open: openQueue },
].map((contender) => ({ kind: 'baseline', engine: 'redis', sends: ['set'], ...contender }))
