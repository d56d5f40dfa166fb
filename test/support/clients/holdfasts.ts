import {
  connect,
  createHoldfast,
  type Engine,
  type Holdfast,
  type HoldfastEvents,
  type HoldfastOptions,
  type Lease,
} from 'holdfast'
import { type RedisOptions, redis } from 'holdfast/redis'
import { Redis } from 'ioredis'
import { createClient } from 'redis'
import { CONTENTION_BACKOFF } from '../../../src/engines/redis/batching/dispatcher.ts'
import { traffic } from '../../../src/engines/redis/clients/protocol/resp-connection.ts'
import {
  acquire,
  batch,
  inspect,
  release,
  renew,
  uncontended,
} from '../../../src/engines/redis/scripts.generated.ts'
import { queueEntry } from '../../../src/testing/contract/steps.ts'
import type { ProxiedRequest } from '../network/proxy.ts'
import type { RunningServer } from '../servers/servers.ts'
import { until } from '../until.ts'

/** What a user can create a Redis Holdfast from. */
export const clientKinds = ['a URL', 'ioredis', 'node-redis'] as const
export type ClientKind = (typeof clientKinds)[number]

/** The kinds that use a client library. */
export const clients = ['ioredis', 'node-redis'] as const satisfies readonly ClientKind[]

export interface RedisTarget {
  port: number
  db?: number
  /** The client's own key prefix. The URL does not get it. */
  keyPrefix?: string
}

export type Settings = Omit<HoldfastOptions, 'clock'> & Omit<RedisOptions, 'clock'>

export interface Opened {
  readonly holdfast: Holdfast
  /** The events so far, in order, each as "name: detail". */
  readonly events: string[]
  [Symbol.asyncDispose](): Promise<void>
}

/** Opens a Holdfast as a user would, and records its events. */
export async function open(
  clientKind: ClientKind,
  target: RedisTarget,
  settings: Settings = {},
): Promise<Opened> {
  const { port, db = 0, keyPrefix } = target
  if (clientKind === 'a URL') {
    const holdfast = await connect(`redis://127.0.0.1:${port}/${db}`, settings)
    return opened(holdfast, () => {})
  }
  const clientPrefix = keyPrefix === undefined ? {} : { keyPrefix }
  const { prefix, namespace, ...shared } = settings
  const create = (client: Parameters<typeof redis>[0]) =>
    createHoldfast({ engine: redis(client, { ...shared, prefix }), ...shared, namespace })
  if (clientKind === 'ioredis') {
    const client = new Redis({ host: '127.0.0.1', port, db, ...clientPrefix, lazyConnect: true })
    return opened(create(client), () => client.disconnect())
  }
  const socket = { host: '127.0.0.1', port }
  const client = createClient({ socket, database: db, ...clientPrefix })
  return opened(create(client), () => {})
}

function opened(holdfast: Holdfast, after: () => void): Opened {
  const events: string[] = []
  const note = <K extends keyof HoldfastEvents>(
    event: K,
    detail: (event: HoldfastEvents[K]) => string,
  ) => holdfast.on(event, (each) => events.push(`${event}: ${detail(each)}`))
  note('waiting', ({ name }) => name)
  note('granted', ({ lease }) => lease.name)
  note('jeopardy', ({ lease }) => lease.name)
  note('secured', ({ lease }) => lease.name)
  note('lost', ({ error }) => error.reason)
  note('released', ({ lease }) => lease.name)
  note('error', ({ error }) => (error instanceof Error ? error.message : String(error)))
  return {
    holdfast,
    events,
    async [Symbol.asyncDispose]() {
      await holdfast.close()
      after()
    },
  }
}

/** Returns the lease of `tryAcquire`, or throws if the lock is held. */
export async function mustAcquire(holdfast: Holdfast, name: string, settings = {}): Promise<Lease> {
  const lease = await holdfast.mutex(name).tryAcquire(settings)
  if (lease === null) throw new Error(`expected to acquire ${name}, but it is held`)
  return lease
}

const scripts = { acquire, batch, inspect, release, renew, uncontended }

/** Matches requests that run one of the engine's scripts, by SHA or by source. */
export function script(name: keyof typeof scripts): (request: ProxiedRequest) => boolean {
  const { sha1, source } = scripts[name]
  return ({ args: [, first] }) => first === sha1 || first === source
}

/** Puts the engine's scripts into the server's cache, so that each call is one request. */
export async function loadScripts(server: RunningServer): Promise<void> {
  for (const { source } of Object.values(scripts)) await server.call('script', 'load', source)
}

/** Makes concurrent calls until an engine on one server batches them. */
export async function enableBatching(engine: Engine): Promise<Engine> {
  const entries = Array.from({ length: 64 }, (_, at) => queueEntry(`ok:probe:${at}`))
  const isBatched = async (): Promise<boolean> => {
    const before = traffic.commands
    await Promise.all(entries.map((entry) => engine.release(entry)))
    return traffic.commands - before < entries.length / 4
  }
  await until(isBatched, { what: 'batching' })
  return engine
}

/** Sends uncontended batches until an engine that batches tries uncontended.lua again. */
export async function endContention(engine: Engine): Promise<Engine> {
  const entries = Array.from({ length: 3 }, (_, at) => queueEntry(`ok:probe:${at}`))
  for (let batches = 0; batches < CONTENTION_BACKOFF; batches += 2) {
    await Promise.all(entries.map((entry) => engine.acquire({ ...entry, wait: false })))
    await Promise.all(entries.map((entry) => engine.release(entry)))
  }
  return engine
}

/** The number of calls of a command since the server started. */
export async function timesRun(server: RunningServer, command: string): Promise<number> {
  const stats = await server.cli('info', 'commandstats')
  return Number(new RegExp(`^cmdstat_${command}:calls=(\\d+)`, 'm').exec(stats)?.[1] ?? 0)
}

/** How many waiters of a lock the server knows to be polling instead of subscribed. */
export async function pollingWaiters(server: RunningServer, lock: string): Promise<number> {
  const entries = (await server.call('hvals', `{holdfast:${lock}}~places`)) as string[]
  return entries.filter((entry) => entry.split(' ')[6]?.endsWith('?')).length
}
