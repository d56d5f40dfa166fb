import type { Engine } from '../core/contract/engine.ts'
import { sharedMemory } from '../engines/memory/shared-store.ts'
import type { PostgresClient } from '../engines/postgres/index.ts'
import type { RedisClient } from '../engines/redis/index.ts'
import { readOnlyEngine } from '../engines/shared/read-only.ts'
import { quorumUrls } from '../engines/shared/url-settings.ts'
import { warn } from '../system/warnings.ts'
import {
  warnIgnoredParameters,
  warnIgnoredSchema,
  warnUnsupportedOptions,
} from './option-warnings.ts'
import { CONNECT_OPTIONS, type ConnectOptions } from './options.ts'
import { engineNameOf } from './scheme.ts'
import { clientKindOf } from './target.ts'

/** Connects through the application's client. */
export async function connectClient(
  client: RedisClient | PostgresClient,
  options: ConnectOptions,
): Promise<Engine> {
  const kind = clientKindOf(client) ?? 'redis'
  warnUnsupportedOptions(kind, options, warn)
  if (kind === 'postgres') {
    const { connectPostgres } = await import('../engines/postgres/index.ts')
    return await connectPostgres(client as PostgresClient, options)
  }
  const { connectRedis } = await import('../engines/redis/index.ts')
  return restrict(await connectRedis(client as RedisClient, options), options)
}

/**
 * Creates the engine for a URL, without waiting for a server. Engines are imported on demand, so
 * that a program loads only the one that it uses.
 */
export async function openEngine(url: string, options: ConnectOptions): Promise<Engine> {
  const name = engineNameOf(url)
  if (name === 'memory') return restrict(sharedMemory(options.clock), options)
  // Warn first: connecting may fail because of an ignored option, such as the password.
  warnUnsupportedOptions(name, options, warn)
  switch (name) {
    case 'redis': {
      const { openUrl } = await import('../engines/redis/open.ts')
      return restrict(await openUrl(url, options), options)
    }
    case 'postgres': {
      warnIgnoredParameters(url, CONNECT_OPTIONS.all, warn)
      if (options.namespace === undefined) warnIgnoredSchema(url, warn)
      const { createEngineForUrl } = await import('../engines/postgres/create.ts')
      return createEngineForUrl(url, options)
    }
    case 'sqlite': {
      if (options.readOnly) {
        const { sqliteReader } = await import('../engines/sqlite/read-only/reader.ts')
        return readOnlyEngine(sqliteReader({ ...options, path: url }))
      }
      const { connectSqlite } = await import('../engines/sqlite/index.ts')
      return await connectSqlite(url, options)
    }
    case 'quorum':
      return restrict(await openQuorum(quorumUrls(url), options), options)
  }
}

/** For engines whose reads write nothing. The others have a separate reader. */
export function restrict(engine: Engine, options: ConnectOptions): Engine {
  return options.readOnly ? readOnlyEngine(engine) : engine
}

async function openQuorum(urls: readonly string[], options: ConnectOptions): Promise<Engine> {
  const [{ maskUrl, openRedis }, { quorum }] = await Promise.all([
    import('../engines/redis/index.ts'),
    import('../engines/quorum/index.ts'),
  ])
  const engines = await Promise.all(
    urls.map(async (url) => restrict(await openRedis(url, options), options)),
  )
  const names = urls.map(maskUrl)
  if (new Set(names).size < names.length) {
    throw new TypeError('The quorum: URL lists a server twice. List each server once.')
  }
  const { clock, nodeTimeoutMs, random } = options
  return quorum(engines, {
    names,
    ...(clock === undefined ? {} : { clock }),
    ...(random === undefined ? {} : { random }),
    ...(nodeTimeoutMs === undefined ? {} : { nodeTimeoutMs }),
  })
}
