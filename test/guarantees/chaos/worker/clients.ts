import { settings } from './log.ts'

/** What an application passes to `connect`, by the name of the library. */
export const clients: Record<string, (url: string) => Promise<Connection> | Connection> = {
  url: (url) => ({ client: url }),
  'ioredis 6': async (url) => ioredis(await import('ioredis'), url),
  'ioredis 5': async (url) => ioredis((await import('ioredis5')) as never, url),
  'node-redis 6': async (url) => await nodeRedis(await import('redis'), url),
  'node-redis 5': async (url) => await nodeRedis((await import('redis5')) as never, url),
  async GLIDE(url) {
    const { GlideClient, GlideClusterClient, Logger } = await import('@valkey/valkey-glide')
    Logger.init('off')
    const { isCluster, ...address } = parse(url)
    const { routes } = settings
    // Its sockets are not Node's, so `reroute` does not reach them.
    const addressResolver = (host: string, port: number): [string, number] => [
      host,
      routes?.[port] ?? port,
    ]
    const options = { addresses: [address], ...(routes && { addressResolver }) }
    const client = await (isCluster ? GlideClusterClient : GlideClient).createClient(options)
    return { client, close: () => client.close() }
  },
  async pg(url) {
    const { default: pg } = await import('pg')
    const client = new pg.Pool({ connectionString: url, max: 5 }).on('error', () => {})
    return { client, close: () => client.end() }
  },
  async mysql2(uri) {
    const client = (await import('mysql2/promise')).createPool({ uri, connectionLimit: 5 })
    return { client, close: () => client.end() }
  },
  async 'mysql2 with callbacks'(uri) {
    const client = (await import('mysql2')).createPool({ uri, connectionLimit: 5 })
    return { client, close: () => client.promise().end() }
  },
  async MongoClient(url) {
    const { MongoClient } = await import('mongodb')
    // Holdfast must not inherit settings that would make it unsafe.
    const client = new MongoClient(url, { maxPoolSize: 10, readPreference: 'secondaryPreferred' })
    return { client, close: () => client.close() }
  },
}

interface Connection {
  readonly client: unknown
  readonly close?: () => unknown
}

function parse(url: string): { host: string; port: number; isCluster: boolean } {
  const { hostname, port, protocol } = new URL(url.split(',')[0] ?? '')
  return { host: hostname, port: Number(port), isCluster: protocol.includes('cluster') }
}

function ioredis(
  { Redis, Cluster }: Pick<typeof import('ioredis'), 'Redis' | 'Cluster'>,
  url: string,
): Connection {
  const { isCluster, ...address } = parse(url)
  const client = isCluster ? new Cluster([address]) : new Redis(address)
  client.on('error', () => {})
  return { client, close: () => client.disconnect() }
}

async function nodeRedis(library: typeof import('redis'), url: string): Promise<Connection> {
  const { isCluster, host, port } = parse(url)
  const node = { url: `redis://${host}:${port}` }
  const client = isCluster
    ? library.createCluster({ rootNodes: [node] })
    : library.createClient(node)
  client.on('error', () => {})
  await client.connect()
  return { client, close: () => client.destroy() }
}
