import { runOutsideContext } from '../../system/context.ts'
import { createQuery } from './clients/adapters.ts'
import { isPGlite, isPgPool, unwrapClient } from './clients/detection.ts'
import { OwnPool } from './clients/own-pool.ts'
import { connectorFromPool, connectorFromUrl } from './clients/pg-connections.ts'
import { ignoreIdleErrors, queryOtherConnections } from './clients/pg-pool.ts'
import { inlineParameters, type Query } from './clients/query.ts'
import type { PostgresClient } from './clients/types.ts'
import { PostgresEngine } from './engine.ts'
import {
  invokeOnClient,
  invokeOnOwnPool,
  invokeOnPGlite,
  invokeOnSharedPool,
} from './invocation.ts'
import { Listener, sharedListener } from './listener.ts'
import { type PostgresOptions, readOptions } from './options.ts'
import { addressOf, checkUrl, connectionLimit, explainTlsFailure } from './url.ts'

/** A few suffice: calls are short, and the server serializes those on the same lock. */
const POOL_SIZE = 5

export function createEngineForClient(
  client: PostgresClient,
  options: PostgresOptions,
): PostgresEngine {
  const { direct, clock, commandTimeoutMs, connectTimeoutMs } = readOptions(options)
  const inner = unwrapClient(client)
  ignoreIdleErrors(inner)
  const connector =
    direct === undefined
      ? connectorFromPool(inner, connectTimeoutMs)
      : direct && connectorFromUrl(direct, connectTimeoutMs)
  // Bypass Drizzle and TypeORM if they wrap a `pg` pool.
  const pool = isPgPool(inner) ? inner : undefined
  const clientQuery = createQuery(pool ?? client, 'postgres', commandTimeoutMs)
  const query: Query = (text, values, timeoutMs) =>
    runOutsideContext(() => clientQuery(text, values, timeoutMs))
  const queryOthers: Query = (text, values) =>
    runOutsideContext(() =>
      queryOtherConnections(inner, inlineParameters(text, values), commandTimeoutMs),
    )
  return new PostgresEngine({
    clock,
    commandTimeoutMs,
    connectTimeoutMs,
    query,
    invoke: pool
      ? invokeOnSharedPool(query, queryOthers)
      : isPGlite(inner)
        ? invokeOnPGlite(inner)
        : invokeOnClient(query),
    isMultiStatement: pool !== undefined,
    listener: connector
      ? sharedListener(inner, { address: direct || undefined, clock }, connector)
      : undefined,
  })
}

/** Does not connect. An explicit `requestTimeoutMs` limits how long calls wait for a connection. */
export function createEngineForUrl(
  url: string,
  options: PostgresOptions & { readonly requestTimeoutMs?: number | undefined },
): PostgresEngine {
  checkUrl('The postgres URL', url)
  const { direct, clock, commandTimeoutMs, connectTimeoutMs } = readOptions(options, url)
  const limit = connectionLimit(url)
  // The listener counts towards the limit, unless it has its own URL.
  const listenerUrl = direct ?? (limit > 1 && url)
  const size = Math.min(POOL_SIZE, direct === undefined && limit > 1 ? limit - 1 : limit)
  const pool = new OwnPool(url, { size, commandTimeoutMs, connectTimeoutMs })
  return new PostgresEngine({
    clock,
    commandTimeoutMs,
    connectTimeoutMs,
    connectWaitMs: options.requestTimeoutMs,
    ensureConnection: () =>
      pool.ensureConnection()?.catch((error: unknown) => {
        throw explainTlsFailure(url, error)
      }),
    query: pool.query,
    invoke: invokeOnOwnPool(pool.query),
    isMultiStatement: true,
    listener: listenerUrl
      ? new Listener(connectorFromUrl(listenerUrl, connectTimeoutMs), clock, connectTimeoutMs)
      : undefined,
    closePool: () => pool.close(),
    address: addressOf(url),
  })
}
