import type { Engine } from '../../core/contract/engine.ts'
import { runOutsideContext } from '../../system/context.ts'
import { readOnlyEngine } from '../shared/read-only.ts'
import { createQuery } from './clients/adapters.ts'
import { boundMethod, isPGlite, isPgPool, isStockPool, unwrapClient } from './clients/detection.ts'
import { OwnPool } from './clients/own-pool.ts'
import { connectorFromPool, connectorFromUrl } from './clients/pg-connections.ts'
import { createPoolQuery, ignoreIdleErrors, reportIfExhausted } from './clients/pg-pool.ts'
import type { PostgresClient } from './clients/types.ts'
import { PostgresEngine, type PostgresSettings } from './engine.ts'
import { hidePassword } from './errors.ts'
import {
  type Invoker,
  invokeOnClient,
  invokeOnCustomPool,
  invokeOnPGlite,
  invokeOnPool,
} from './invocation.ts'
import { Listener, sharedListener } from './listener.ts'
import { type PostgresOptions, readOptions } from './options.ts'
import { PostgresReader } from './reader.ts'
import { MAX_SLOTS } from './slots.ts'
import {
  addressOf,
  checkUrl,
  connectionLimit,
  explainTlsFailure,
  warnAboutParameters,
} from './url.ts'

/** `connect` also passes its own options. */
interface Options extends PostgresOptions {
  readonly readOnly?: boolean | undefined
  readonly requestTimeoutMs?: number | undefined
}

function createEngine({ readOnly }: Options, settings: PostgresSettings): Engine {
  return readOnly ? readOnlyEngine(new PostgresReader(settings)) : new PostgresEngine(settings)
}

export function createEngineForClient(client: PostgresClient, options: Options): Engine {
  const { direct, clock, commandTimeoutMs, connectTimeoutMs } = readOptions(options)
  const inner = unwrapClient(client)
  ignoreIdleErrors(inner)
  const connector =
    direct === undefined
      ? connectorFromPool(inner, connectTimeoutMs)
      : direct && connectorFromUrl(direct, connectTimeoutMs)
  return createEngine(options, {
    clock,
    commandTimeoutMs,
    connectTimeoutMs,
    invoker: invokerFor(client, commandTimeoutMs),
    slotCount: MAX_SLOTS,
    isClientShared: true,
    // Other clients hide their pool, except for PGlite, which has none.
    checkPool: () => (isStockPool(inner) ? reportIfExhausted(inner) : !isPGlite(inner)),
    listener: connector
      ? sharedListener(inner, { address: direct || undefined, clock }, connector)
      : undefined,
  })
}

function invokerFor(client: PostgresClient, commandTimeoutMs: number): Invoker {
  const inner = unwrapClient(client)
  if (isPGlite(inner)) return invokeOnPGlite(inner)
  // Bypass Drizzle and TypeORM if they wrap a `pg` pool.
  const query = createQuery(isPgPool(inner) ? inner : client, 'postgres')
  const onClient = invokeOnClient((...args) => runOutsideContext(() => query(...args)))
  if (!isPgPool(inner) || boundMethod(inner, 'connect') === undefined) return onClient
  const poolQuery = createPoolQuery(inner, { timeoutMs: commandTimeoutMs, isShared: true })
  const onPool = invokeOnPool((...args) => runOutsideContext(() => poolQuery(...args)))
  return isStockPool(inner) ? onPool : invokeOnCustomPool(onClient, onPool)
}

/** Does not connect. An explicit `requestTimeoutMs` limits how long calls wait for a connection. */
export function createEngineForUrl(url: string, options: Options): Engine {
  checkUrl('The postgres URL', url)
  warnAboutParameters(url)
  const { direct, clock, commandTimeoutMs, connectTimeoutMs } = readOptions(options, url)
  const limit = connectionLimit(url)
  // The listener counts towards the limit, unless it has its own URL.
  const listenerUrl = direct ?? (limit > 1 && url)
  const size = Math.min(MAX_SLOTS, direct === undefined && limit > 1 ? limit - 1 : limit)
  const pool = new OwnPool(url, { size, commandTimeoutMs, connectTimeoutMs })
  return createEngine(options, {
    clock,
    commandTimeoutMs,
    connectTimeoutMs,
    connectWaitMs: options.requestTimeoutMs,
    ensureConnection: () =>
      pool.ensureConnection()?.catch((error: unknown) => {
        throw hidePassword(url, error) ?? explainTlsFailure(url, error)
      }),
    invoker: invokeOnPool(pool.query),
    slotCount: size,
    isClientShared: false,
    listener: listenerUrl
      ? new Listener(connectorFromUrl(listenerUrl, connectTimeoutMs), clock, connectTimeoutMs)
      : undefined,
    closePool: () => pool.close(),
    address: addressOf(url),
  })
}
