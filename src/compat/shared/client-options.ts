import type { Engine } from '../../core/contract/engine.ts'
import { checkObject, formatValue } from '../../core/options/validation.ts'
import { sharedState } from '../../core/util/copies.ts'
import { type RedisClient, type RedisOptions, redis } from '../../engines/redis/index.ts'
import { logRefusalAndThrow } from './refusals.ts'

/** The options of Holdfast's Redis engine for which the original libraries have no setting. */
export type ClientOptions = Pick<RedisOptions, 'afterFailover' | 'database'>

/** Fixed by `configureClient` or the first lock, for every copy of the package in this process. */
function optionsByClient(): WeakMap<RedisClient, ClientOptions> {
  // oxlint-disable-next-line no-restricted-globals -- Copies that differed could split a lock.
  return sharedState(globalThis, 'clientOptions', () => new WeakMap())
}

/**
 * Sets options for all locks on this client, in both `holdfast/redlock` and
 * `holdfast/redis-semaphore`. Call it before you create a `Redlock` or a lock with the client.
 *
 * Throws TypeError or RangeError for an invalid client or option, and TypeError if the client has
 * already been configured or used with other options.
 *
 * @example
 * ```ts
 * configureClient(redis, { afterFailover: 'grant' })
 * ```
 */
export function configureClient(client: RedisClient, options: ClientOptions): void {
  checkObject('options', options)
  const { afterFailover, database, ...others } = options
  const unknown = Object.entries(others).find(([, value]) => value !== undefined)
  if (unknown !== undefined) {
    throw new TypeError(
      `Unknown option ${formatValue(unknown[0])} for configureClient. Valid options: afterFailover, database.`,
    )
  }
  // Validates the client and the values. The engine does not connect until its first call.
  createEngine(client, { afterFailover, database })
  const fixed = fixOptions(client, { afterFailover, database })
  // A hot reload repeats the call for the same client.
  if (fixed.afterFailover === afterFailover && fixed.database === database) return
  throw new TypeError(
    'The client is already in use with other options. Call configureClient() once, before you ' +
      'create a Redlock or a lock with the client.',
  )
}

/** Creates an engine with the client's options, which can no longer change afterwards. */
export function engineFor(
  client: RedisClient,
  timeouts?: Pick<RedisOptions, 'commandTimeoutMs'>,
): Engine {
  const engine = createEngine(client, { ...optionsByClient().get(client), ...timeouts })
  fixOptions(client, {})
  return engine
}

function fixOptions(client: RedisClient, options: ClientOptions): ClientOptions {
  return optionsByClient().getOrInsert(client, options)
}

function createEngine(client: RedisClient, options: RedisOptions): Engine {
  try {
    // The empty prefix gives the keys of the original libraries.
    return redis(client, { ...options, prefix: '' })
  } catch (error) {
    logRefusalAndThrow(error)
  }
}
