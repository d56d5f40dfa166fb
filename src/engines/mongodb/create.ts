import { createEngine, type Engine, type KitOptions } from '../kit/index.ts'
import { type MongodbClient, type Source, sourceForClient, sourceForUrl } from './clients.ts'
import { MongodbStore } from './store.ts'

/** Does not connect. */
export function createEngineForClient(client: MongodbClient, options: KitOptions): Engine {
  return create(sourceForClient(client), options)
}

/** Does not connect. */
export function createEngineForUrl(url: string, options: KitOptions): Engine {
  return create(sourceForUrl(url, validOr(options.connectTimeoutMs, 10_000)), options)
}

function create(source: Source, options: KitOptions): Engine {
  const timeoutMs = validOr(options.commandTimeoutMs, 2000)
  return createEngine(new MongodbStore(source, timeoutMs, options.readOnly === true), options)
}

/** Leaves it to `createEngine` to report an invalid duration. */
function validOr(ms: unknown, defaultMs: number): number {
  return typeof ms === 'number' && ms > 0 && ms < 2 ** 31 ? Math.ceil(ms) : defaultMs
}
