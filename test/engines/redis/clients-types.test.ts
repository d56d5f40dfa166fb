// @module-tag isolated
import { Cluster, Redis } from 'ioredis'
import { Cluster as Cluster5, Redis as Redis5 } from 'ioredis5'
import { createClient, createClientPool, createCluster, createSentinel } from 'redis'
import {
  createClient as createClient5,
  createCluster as createCluster5,
  createSentinel as createSentinel5,
} from 'redis5'
import { expect, it } from 'vitest'
import { type RedisClient, transportFor } from '../../../src/engines/redis/clients/detect.ts'
import { systemClock } from '../../../src/system/clock.ts'

const options = { clock: systemClock, connectTimeoutMs: 1000 }
const nodes = [{ host: '127.0.0.1', port: 1 }]
const sentinels = { sentinels: nodes, name: 'main', lazyConnect: true }
const rootNodes = [{ url: 'redis://127.0.0.1:1' }]
const sentinelRootNodes = { name: 'main', sentinelRootNodes: nodes }

// That these lines compile is half of the test: no cast is needed for any client.
const accepted: readonly (readonly [string, string, () => RedisClient])[] = [
  ['ioredis', 'single', () => new Redis({ lazyConnect: true })],
  ['ioredis', 'sentinel', () => new Redis(sentinels)],
  ['ioredis', 'cluster', () => new Cluster(nodes, { lazyConnect: true })],
  ['ioredis', 'single', () => new Redis5({ lazyConnect: true })],
  ['ioredis', 'sentinel', () => new Redis5(sentinels)],
  ['ioredis', 'cluster', () => new Cluster5(nodes, { lazyConnect: true })],
  ['node-redis', 'single', () => createClient()],
  ['node-redis', 'single', () => createClient({ RESP: 2 }).withTypeMapping({ 36: Buffer })],
  ['node-redis', 'cluster', () => createCluster({ rootNodes })],
  ['node-redis', 'sentinel', () => createSentinel(sentinelRootNodes)],
  ['node-redis', 'single', () => createClient5()],
  ['node-redis', 'single', () => createClient5({ RESP: 3 })],
  ['node-redis', 'cluster', () => createCluster5({ rootNodes })],
]

it.each(accepted)('accepts %s with the topology %s', async (client, topology, make) => {
  const transport = transportFor(make(), options)
  expect(transport).toMatchObject({ client, topology, keyPrefix: '' })
  await transport.close()
})

const legacy = createClient().legacy()
const refused: readonly (readonly [unknown, RegExp])[] = [
  [undefined, /was given a undefined\b/],
  [null, /was given null\. Pass a Redis or Cluster from ioredis 5 or 6/],
  ['redis://:tops3cret@localhost', /was given a string\. /],
  [{}, /was given an object of class Object/],
  [Object.create(null), /was given an object of class unknown/],
  [Redis, /was given the function Redis/],
  [Promise.resolve(), /was given a promise; await it first/],
  [createSentinel5(sentinelRootNodes), /hides its Sentinels.*node-redis 6/],
  [createClientPool(), /was given a node-redis pool/],
  [new Redis({ lazyConnect: true }).pipeline(), /was given an ioredis pipeline or transaction/],
  [legacy, /was given (a client from node-redis 4|an object of class)/],
  [
    { sendCommand() {}, quit() {}, duplicate() {}, isOpen: true },
    /node-redis 4 or older.*URL to connect/,
  ],
  [
    // As ioredis-mock 8 makes it.
    { keyData: 'localhost:6379/0', customCommands: {}, call() {}, defineCommand() {}, options: {} },
    /an ioredis-mock client, which has no server.*connect\('memory:'\)/,
  ],
  [{ customCommand() {}, close() {} }, /GLIDE client whose configuration cannot be read/],
  [
    { customCommand() {}, close() {}, config: { addresses: [] } },
    /GLIDE client that does not support dynamic subscriptions/,
  ],
]

it.each(refused)('rejects a value that is not a supported client (%#)', (given, message) => {
  expect(() => transportFor(given as RedisClient, options)).toThrow(TypeError)
  expect(() => transportFor(given as RedisClient, options)).toThrow(message)
  expect(() => transportFor(given as RedisClient, options)).not.toThrow(/tops3cret/)
})
