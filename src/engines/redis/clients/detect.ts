import type { Transport, TransportOptions } from './base/transport.ts'
import { type GlideLikeClient, glideTransport } from './libraries/glide/transport.ts'
import { type IoredisClient, ioredisTransport } from './libraries/ioredis.ts'
import { type NodeRedisClient, nodeRedisTransport } from './libraries/node-redis.ts'

/** A client from ioredis, node-redis or Valkey GLIDE. */
export type RedisClient = IoredisClient | NodeRedisClient | GlideLikeClient

const SUPPORTED_CLIENTS =
  'Pass a Redis or Cluster from ioredis 5 or 6, the result of createClient or createCluster ' +
  'from node-redis 5 or 6 or of createSentinel from 6, or a Valkey GLIDE client'

export type DetectedClient =
  | { readonly library: 'ioredis'; readonly client: IoredisClient }
  | { readonly library: 'node-redis'; readonly client: NodeRedisClient }
  | { readonly library: 'valkey-glide'; readonly client: GlideLikeClient }

export function transportFor(client: RedisClient, options: TransportOptions): Transport {
  const detected = detect(client, 'redis')
  if (detected.library === 'ioredis') return ioredisTransport(detected.client, options)
  if (detected.library === 'node-redis') return nodeRedisTransport(detected.client, options)
  return glideTransport(detected.client, options)
}

/**
 * Identifies the client's library by duck typing, because bundlers rename classes. Throws a
 * TypeError that names `caller` if the value is not a supported client.
 */
export function detect(value: unknown, caller: string): DetectedClient {
  if (isIoredisMock(value)) {
    throw new TypeError(
      `${caller}() was given an ioredis-mock client, which has no server to ` +
        "connect to. In tests, keep locks in memory: connect('memory:'), or " +
        'memory() from "holdfast/memory" as the engine.',
    )
  }
  if (isIoredis(value)) return { library: 'ioredis', client: value }
  if (isNodeRedis(value)) return { library: 'node-redis', client: value }
  if (isGlide(value)) return { library: 'valkey-glide', client: value }
  // Other callers write the application's own keys, and take no URL.
  const alternative = caller === 'redis' ? " Or pass the server's URL to connect()." : ''
  throw new TypeError(
    `${caller}() was given ${describe(value)}. ${SUPPORTED_CLIENTS}.${alternative}`,
  )
}

function isIoredis(value: unknown): value is IoredisClient {
  return (
    has(value, 'call', 'function') &&
    has(value, 'defineCommand', 'function') &&
    has(value, 'duplicate', 'function') &&
    has(value, 'options', 'object')
  )
}

function isIoredisMock(value: unknown): boolean {
  return has(value, 'keyData', 'string') && has(value, 'customCommands', 'object')
}

function isNodeRedis(value: unknown): value is NodeRedisClient {
  return (
    has(value, 'sendCommand', 'function') &&
    (has(value, 'duplicate', 'function') || has(value, 'getMasterNode', 'function')) &&
    has(value, 'destroy', 'function') &&
    has(value, 'isOpen', 'boolean')
  )
}

function isGlide(value: unknown): value is GlideLikeClient {
  return has(value, 'customCommand', 'function') && has(value, 'close', 'function')
}

function describe(value: unknown): string {
  if (value === null) return 'null'
  if (typeof value === 'function') return `the function ${value.name || 'without a name'}`
  if (typeof value !== 'object') return `a ${typeof value}`
  if ('then' in value) return 'a promise; await it first'
  if (has(value, 'execute', 'function') && has(value, 'isOpen', 'boolean')) {
    return 'a node-redis pool instead of a client'
  }
  if (has(value, 'exec', 'function') && has(value, 'redis', 'object')) {
    return 'an ioredis pipeline or transaction instead of a client'
  }
  if (has(value, 'sendCommand', 'function') && has(value, 'quit', 'function')) {
    return 'a client from node-redis 4 or older, or one in legacy mode'
  }
  return `an object of class ${value.constructor?.name ?? 'unknown'}`
}

function has(value: unknown, name: string, type: string): boolean {
  return (
    typeof value === 'object' &&
    value !== null &&
    name in value &&
    typeof (value as Record<string, unknown>)[name] === type
  )
}
