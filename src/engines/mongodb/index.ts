import {
  checkKitOptions,
  connected,
  type Engine,
  type KitOptions,
  readEngineUrl,
} from '../kit/index.ts'
import type { MongodbClient, MongodbDatabase, MongooseConnection } from './clients.ts'
import { createEngineForClient, createEngineForUrl } from './create.ts'

const URL_SETTINGS = ['commandTimeoutMs', 'connectTimeoutMs', 'fenceTtlMs']

export type { MongodbClient, MongodbDatabase, MongooseConnection }

/** Options for `mongodb()` and `connectMongodb()`. */
export type MongodbOptions = KitOptions

/**
 * Creates an engine that stores locks in MongoDB through your `MongoClient`, `Db`, Mongoose
 * connection or `mongoose` object, which it never closes. Locks are in the collection
 * `holdfast_locks` of the client's default database. Every grant is a journaled majority write,
 * whatever the client's settings are.
 *
 * The engine opens its own connections with the client's settings, so your queries cannot delay a
 * renewal. They close with your client.
 *
 * Throws TypeError or RangeError for invalid arguments, including a `MongoClient` that names no
 * database, and a driver older than 6.13.
 *
 * @example
 * ```ts
 * const client = new MongoClient('mongodb://localhost/shop')
 * const holdfast = createHoldfast({ engine: mongodb(client) })
 * ```
 */
export function mongodb(client: MongodbClient, options: MongodbOptions = {}): Engine {
  checkKitOptions('mongodb', options)
  return createEngineForClient(client, options)
}

/**
 * Creates an engine and verifies the connection. Takes your client, or a `mongodb:` or
 * `mongodb+srv:` URL, which requires the package `mongodb`. Rejects with `EngineError` if no primary
 * is reachable, `UnsupportedError` if the package is missing, and TypeError for a URL that is
 * invalid or names no database.
 *
 * @example
 * ```ts
 * const engine = await connectMongodb('mongodb://localhost/shop')
 * const holdfast = createHoldfast({ engine })
 * ```
 */
export async function connectMongodb(
  to: string | MongodbClient,
  options: MongodbOptions = {},
): Promise<Engine> {
  checkKitOptions('mongodb', options)
  const engine =
    typeof to === 'string'
      ? createEngineForUrl(...readEngineUrl(to, options, URL_SETTINGS))
      : createEngineForClient(to, options)
  return await connected(engine)
}
