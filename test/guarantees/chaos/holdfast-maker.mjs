/** Locks of Holdfast, as a user makes them. */
export async function open({ library, url, options, client }) {
  const { holdfast, end } = await connected({ library, url, options, client })
  const waiting = new Map()
  holdfast.on('waiting', ({ name }) => {
    waiting.get(name)?.()
    waiting.delete(name)
  })
  return {
    async acquire(name, { kind, permits, capacity, timeoutMs, waits }) {
      if (waits) waiting.set(name, waits)
      return await kinds[kind](holdfast, name, { permits, capacity, timeoutMs })
    },
    async close() {
      await holdfast.close()
      await end()
    },
  }
}

const kinds = {
  mutex: (holdfast, name, { timeoutMs }) => holdfast.mutex(name).acquire({ timeoutMs }),
  semaphore: (holdfast, name, { permits, capacity, timeoutMs }) =>
    holdfast.semaphore(name, { capacity }).acquire({ permits, timeoutMs }),
  'read-write'(holdfast, name, { permits, capacity, timeoutMs }) {
    const { read, write } = holdfast.readWriteLock(name)
    return (permits === capacity ? write : read).acquire({ timeoutMs })
  },
  election: (holdfast, name, { timeoutMs }) => holdfast.election(name).campaign({ timeoutMs }),
  async all(holdfast, name, { timeoutMs }) {
    const both = holdfast.all([holdfast.mutex(name), holdfast.mutex(`${name} too`)])
    const lease = await both.acquire({ timeoutMs })
    return {
      fence: lease.fences.get(name),
      release: () => lease.release(),
      get held() {
        return lease.held
      },
      get signal() {
        return lease.signal
      },
    }
  },
}

/** Each library's own client, connected as it mostly is when it is handed in. */
const libraries = {
  'ioredis 6': async (address) => ioredis(await import('ioredis'), address),
  'ioredis 5': async (address) => ioredis(await import('ioredis5'), address),
  'node-redis 6': async (address) => await nodeRedis(await import('redis'), address),
  'node-redis 5': async (address) => await nodeRedis(await import('redis5'), address),
  async GLIDE({ host, port, cluster }) {
    const { GlideClient, GlideClusterClient, Logger } = await import('@valkey/valkey-glide')
    Logger.init('off')
    const Client = cluster ? GlideClusterClient : GlideClient
    const client = await Client.createClient({ addresses: [{ host, port }] })
    return { client, end: () => client.close() }
  },
}

function ioredis({ Redis, Cluster }, { host, port, cluster }) {
  const client = cluster ? new Cluster([{ host, port }]) : new Redis({ host, port })
  client.on('error', () => {})
  return { client, end: () => client.disconnect() }
}

async function nodeRedis({ createClient, createCluster }, { host, port, cluster }) {
  const url = `redis://${host}:${port}`
  const client = cluster ? createCluster({ rootNodes: [{ url }] }) : createClient({ url })
  client.on('error', () => {})
  await client.connect()
  return { client, end: () => client.destroy() }
}

async function connected({ library, url, options, client: name }) {
  const { connect, createHoldfast } = await import(`${library}/index.js`)
  if (name === 'a URL') {
    const known = { ...options }
    // The other engines do not know it, and each process would warn.
    if (!url.includes('redis')) delete known.connectTimeoutMs
    return { holdfast: await connect(url, known), end: () => {} }
  }
  const { redis } = await import(`${library}/engines/redis/index.js`)
  const { hostname, port, protocol } = new URL(url)
  const address = { host: hostname, port: Number(port), cluster: protocol.includes('cluster') }
  const { client, end } = await libraries[name](address)
  const { ttlMs, requestTimeoutMs, ...own } = options
  const engine = redis(client, own)
  return { holdfast: createHoldfast({ engine, ttlMs, requestTimeoutMs }), end }
}
