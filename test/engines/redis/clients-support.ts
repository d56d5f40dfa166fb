import { Redis as Ioredis6 } from 'ioredis'
import { Redis as Ioredis5 } from 'ioredis5'
import { createClient as createClient6 } from 'redis'
import { createClient as createClient5 } from 'redis5'
import {
  RedisFailure,
  type Transport,
  type TransportOptions,
} from '../../../src/engines/redis/clients/base/transport.ts'
import { type RedisClient, transportFor } from '../../../src/engines/redis/clients/detect.ts'
import { systemClock } from '../../../src/system/clock.ts'
import { GlideClient } from '../../support/clients/glide.ts'

/** Connection settings that every client library supports. */
export interface Target {
  port: number
  db?: number
  keyPrefix?: string
  username?: string
  password?: string
}

/** A client as a user would make it. */
export interface UserClient {
  client: RedisClient
  connect(): Promise<unknown>
  run(name: string, ...args: string[]): Promise<unknown>
  close(): void
}

export interface ClientKind {
  title: string
  /** The library's import specifier. */
  module: string
  /** Whether the library supports a key prefix. */
  hasKeyPrefix: boolean
  make(target: Target): Promise<UserClient>
}

function ioredis(
  title: string,
  module: string,
  Redis: typeof Ioredis6,
  more: object = {},
): ClientKind {
  return {
    title,
    module,
    hasKeyPrefix: true,
    async make(target) {
      const client = new Redis({ host: '127.0.0.1', ...target, ...more, lazyConnect: true })
      client.on('error', () => {})
      return {
        client,
        connect: () => client.connect(),
        run: (name, ...args) => client.call(name, args),
        close: () => client.disconnect(),
      }
    },
  }
}

function nodeRedis(
  title: string,
  module: string,
  createClient: typeof createClient6,
  more: object = {},
): ClientKind {
  return {
    title,
    module,
    hasKeyPrefix: true,
    async make({ port, db = 0, ...rest }) {
      const client = createClient({
        socket: { host: '127.0.0.1', port },
        database: db,
        ...rest,
        ...more,
      })
      client.on('error', () => {})
      return {
        client,
        connect: () => client.connect(),
        run: (name, ...args) => client.sendCommand([name, ...args]),
        close: () => {
          if (client.isOpen) client.destroy()
        },
      }
    },
  }
}

/** GLIDE logs every server error to the terminal unless its logger is turned off. */

const glide: ClientKind = {
  title: 'valkey-glide 2',
  module: '@valkey/valkey-glide',
  hasKeyPrefix: false,
  async make({ port, db = 0, username, password }) {
    const client = await GlideClient.createClient({
      addresses: [{ host: '127.0.0.1', port }],
      databaseId: db,
      ...(password === undefined
        ? {}
        : { credentials: { password, ...(username === undefined ? {} : { username }) } }),
      lazyConnect: true,
    })
    return {
      client,
      connect: () => client.ping(),
      run: (name, ...args) => client.customCommand([name, ...args]),
      close: () => client.close(),
    }
  },
}

const redis5 = Ioredis5 as unknown as typeof Ioredis6
const create5 = createClient5 as unknown as typeof createClient6

/** Each supported library in each supported version, as it is by default. */
export const clientKinds: readonly ClientKind[] = [
  ioredis('ioredis 6', 'ioredis', Ioredis6),
  ioredis('ioredis 5', 'ioredis5', redis5),
  nodeRedis('node-redis 6', 'redis', createClient6),
  nodeRedis('node-redis 5', 'redis5', create5),
  glide,
]

/** Adds the clients with their non-default protocol version. */
export const clientKindsByProtocol: readonly ClientKind[] = [
  ...clientKinds,
  ioredis('ioredis 6 with RESP2', 'ioredis', Ioredis6, { protocol: 2 }),
  nodeRedis('node-redis 6 with RESP2', 'redis', createClient6, { RESP: 2 }),
  nodeRedis('node-redis 5 with RESP3', 'redis5', create5, { RESP: 3 }),
]

export interface OpenTransport extends Transport {
  /** The user's client that the transport was derived from. */
  user: UserClient
  run(name: string, ...args: (string | number)[]): ReturnType<Transport['command']>
  [Symbol.asyncDispose](): Promise<void>
}

/** A transport for a new client that has never connected. */
export async function openTransport(
  kind: ClientKind,
  target: Target,
  options: Partial<TransportOptions> = {},
): Promise<OpenTransport> {
  const user = await kind.make(target)
  const transport = transportFor(user.client, {
    clock: systemClock,
    connectTimeoutMs: 2000,
    ...options,
  })
  const run: OpenTransport['run'] = (name, ...args) =>
    transport.command(name, args, { timeoutMs: 1000 })
  const dispose = async () => {
    await transport.close()
    user.close()
  }
  return {
    user,
    run,
    client: transport.client,
    topology: transport.topology,
    keyPrefix: transport.keyPrefix,
    serverOf: (...all) => transport.serverOf(...all),
    servers: (...all) => transport.servers(...all),
    channelFor: (...all) => transport.channelFor(...all),
    command: (...all) => transport.command(...all),
    subscribe: (...all) => transport.subscribe(...all),
    firstSlotOf: (server) => transport.firstSlotOf(server),
    onDisconnect: (listener) => transport.onDisconnect(listener),
    onDemotion: (listener) => transport.onDemotion(listener),
    onTopologyChange: (listener) => transport.onTopologyChange(listener),
    close: () => transport.close(),
    [Symbol.asyncDispose]: dispose,
  }
}

/** What a command failed with. */
export async function failureOf(answer: Promise<unknown>): Promise<{ failure: RedisFailure }> {
  try {
    const reply = await answer
    throw new Error(`expected a failure, got ${JSON.stringify(reply)}`)
  } catch (error) {
    if (!(error instanceof RedisFailure)) throw error
    return { failure: error }
  }
}
