// Other lock libraries. They retry without limit, at their default interval or `retryMs`.
import { connectIoredis } from './raw.mjs'

const FOREVER = 1_000_000_000

export const VERROU = '@verrou/core'

/** The size of the pool that Holdfast opens for a PostgreSQL URL. */
export const POOL_SIZE = 5

async function openRedlock4({ url, ttlMs = 10_000, retryMs }) {
  const { default: Redlock } = await import('redlock-4')
  const { client, close } = await connectIoredis(url)
  const retry = retryMs && { retryDelay: retryMs, retryJitter: 1 }
  const redlock = new Redlock([client], { retryCount: -1, ...retry })
  return {
    lock: (name) => ({
      acquire: () => redlock.lock(name, ttlMs),
      release: (lock) => lock.unlock(),
    }),
    close,
  }
}

async function openRedlock5({ url, ttlMs = 10_000, retryMs }) {
  const { default: Redlock } = await import('redlock-5')
  return await openRedlock(Redlock, url, ttlMs, retryMs)
}

async function openSesamecare({ url, ttlMs = 10_000, retryMs }) {
  const { Redlock } = await import('@sesamecare-oss/redlock')
  return await openRedlock(Redlock, url, ttlMs, retryMs)
}

async function openRedlock(Redlock, url, ttlMs, retryMs) {
  const { client, close } = await connectIoredis(url)
  const retry = retryMs && { retryDelay: retryMs, retryJitter: 1 }
  const redlock = new Redlock([client], { retryCount: -1, ...retry })
  redlock.on('error', () => {})
  return {
    lock: (name) => ({
      acquire: () => redlock.acquire([name], ttlMs),
      release: (lock) => lock.release(),
    }),
    close,
  }
}

async function openRedisSemaphore({ url, ttlMs = 10_000, retryMs, pipelining }) {
  const { Mutex } = await import('redis-semaphore')
  const { client, close } = await connectIoredis(url, pipelining)
  const retry = retryMs && { retryInterval: retryMs }
  const options = { lockTimeout: ttlMs, acquireTimeout: Number.POSITIVE_INFINITY, ...retry }
  return {
    lock: (name) => ({
      async acquire() {
        const mutex = new Mutex(client, name, options)
        await mutex.acquire()
        return mutex
      },
      release: (mutex) => mutex.release(),
    }),
    close,
  }
}

async function openVerrou(options) {
  const { redisStore } = await import('@verrou/core/drivers/redis')
  const { client, close } = await connectIoredis(options.url, options.pipelining)
  return await openVerrouStore(redisStore({ connection: client }), close, options)
}

/** @param {'pg' | 'mysql2'} client */
export async function openVerrouOnKnex(client, options) {
  const { knexStore } = await import('@verrou/core/drivers/knex')
  const { default: knex } = await import('knex')
  const connection = knex({ client, connection: options.url, pool: { min: 1, max: POOL_SIZE } })
  return await openVerrouStore(knexStore({ connection }), () => connection.destroy(), options)
}

async function openVerrouStore(store, close, { ttlMs = 10_000, retryMs }) {
  const { LockFactory } = await import('@verrou/core')
  const factory = new LockFactory(store.factory(), retryMs ? { retry: { delay: retryMs } } : {})
  return {
    lock: (name) => ({
      async acquire() {
        const lock = factory.createLock(name, ttlMs)
        if (!(await lock.acquire())) throw new Error(`${name} is already held`)
        return lock
      },
      release: (lock) => lock.release(),
    }),
    close,
  }
}

async function openUniversal({ url, ttlMs = 10_000, retryMs }) {
  const { createLock, IoredisAdapter } = await import('redlock-universal')
  const { client, close } = await connectIoredis(url)
  const retry = retryMs && { retryDelay: retryMs }
  const options = { adapter: new IoredisAdapter(client), ttl: ttlMs, retryAttempts: FOREVER }
  return {
    lock(name) {
      const lock = createLock({ ...options, key: name, ...retry })
      return {
        acquire: () => lock.acquire(),
        release: (handle) => lock.release(handle),
      }
    },
    close,
  }
}

const packages = [
  { name: 'redlock 4', open: openRedlock4 },
  { name: 'redlock 5 beta', open: openRedlock5 },
  { name: '@sesamecare-oss/redlock', open: openSesamecare },
  { name: 'redis-semaphore', open: openRedisSemaphore, sends: ['set'] },
  { name: VERROU, open: openVerrou, sends: ['set'] },
  { name: 'redlock-universal', open: openUniversal, sends: ['set'] },
]

/** The names of the libraries with their default settings. */
export const PEERS = packages.map(({ name }) => name)

/** The two libraries that hand a lock off fastest when they retry every millisecond. */
export const TUNED_PEERS = ['redis-semaphore, 1 ms retry', '@verrou/core, 1 ms retry']

/** The two libraries that are fastest on free locks, and so also run with auto-pipelining. */
export const FAST_PEERS = ['redis-semaphore', VERROU]

/** @param {string} name */
const pipelined = (name) => `${name}, auto-pipelining`

export const PIPELINED_PEERS = FAST_PEERS.map(pipelined)

/** @type {import('./index.mjs').Contender[]} */
export const peerContenders = packages.flatMap(({ name, open, sends }) => {
  const common = { kind: 'peer', engine: 'redis', sends }
  return [
    { ...common, name, open },
    {
      ...common,
      name: `${name}, 1 ms retry`,
      variantOf: name,
      open: (options) => open({ ...options, retryMs: 1 }),
    },
    FAST_PEERS.includes(name) && {
      ...common,
      name: pipelined(name),
      open: (options) => open({ ...options, pipelining: true }),
    },
  ].filter(Boolean)
})
