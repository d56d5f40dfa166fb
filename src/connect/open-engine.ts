import type { Engine } from '../core/contract/engine.ts'
import { UnsupportedError } from '../core/contract/errors.ts'
import { sharedMemory } from '../engines/memory/shared-store.ts'
import type { PostgresClient } from '../engines/postgres/index.ts'
import type { RedisClient } from '../engines/redis/index.ts'
import { warn } from '../system/warnings.ts'
import { warnIgnoredParameters, warnUnsupportedOptions } from './option-warnings.ts'
import { CONNECT_OPTIONS, type ConnectOptions } from './options.ts'
import { clientKindOf } from './target.ts'

export async function openEngine(
  url: string | RedisClient | PostgresClient,
  options: ConnectOptions,
): Promise<Engine> {
  if (typeof url !== 'string') {
    if (clientKindOf(url) === 'postgres') return await openPostgres(url as PostgresClient, options)
    warnUnsupportedOptions('redis', options, warn)
    const { connectRedis } = await import('../engines/redis/index.ts')
    return await connectRedis(url as RedisClient, options)
  }
  const scheme = /^([a-z][a-z0-9+.-]*):/i.exec(url)?.[1]?.toLowerCase()
  // The topology suffix does not affect the choice of engine.
  switch (scheme?.replace(/^((?:redis|valkey)s?)\+(?:sentinel|cluster)$/, '$1')) {
    case 'memory':
      return sharedMemory(options.clock)
    case 'redis':
    case 'rediss':
    case 'valkey':
    case 'valkeys':
    case 'unix':
    case 'redis+unix':
    case 'valkey+unix': {
      warnUnsupportedOptions('redis', options, warn)
      // Engines are imported on demand, so that a program loads only the one that it uses.
      const { connectRedis } = await import('../engines/redis/index.ts')
      return await connectRedis(url, options)
    }
    case 'postgres':
    case 'postgresql':
      warnIgnoredParameters(url, CONNECT_OPTIONS.all, warn)
      return await openPostgres(url, options)
    case 'sqlite': {
      warnUnsupportedOptions('sqlite', options, warn)
      const { connectSqlite } = await import('../engines/sqlite/index.ts')
      return await connectSqlite(url, options)
    }
    case 'quorum':
      warnUnsupportedOptions('quorum', options, warn)
      return await openQuorum(url.slice('quorum:'.length), options)
    default: {
      const suggestion = /^[\w.-]+(:\d+)?$/.test(url) ? ` Did you mean redis://${url}?` : ''
      throw new UnsupportedError(
        `No engine serves ${scheme === undefined ? 'a URL without a scheme' : `${scheme}: URLs`}. ` +
          'Give connect, or HOLDFAST_URL where connect gets none, a redis://, rediss://, ' +
          `valkey://, valkeys://, unix://, postgres://, sqlite:, quorum: or memory: URL.${suggestion}`,
      )
    }
  }
}

async function openPostgres(to: string | PostgresClient, options: ConnectOptions): Promise<Engine> {
  // Warn first: connecting may fail because of an ignored option, such as the password.
  warnUnsupportedOptions('postgres', options, warn)
  const { connectPostgres } = await import('../engines/postgres/index.ts')
  return await connectPostgres(to, options)
}

/** A comma before a scheme. A password can contain a comma, but not `://`. */
const URL_SEPARATOR = /,(?=[a-z][a-z0-9+.-]*:\/\/)/i

async function openQuorum(list: string, options: ConnectOptions): Promise<Engine> {
  const [{ maskUrl, openRedis }, { connectQuorum }] = await Promise.all([
    import('../engines/redis/index.ts'),
    import('../engines/quorum/index.ts'),
  ])
  const urls = list.split(URL_SEPARATOR).map((url) => url.trim())
  // `openRedis` does not wait for a connection, since a minority of nodes may be down.
  const engines = await Promise.all(urls.map((url) => openRedis(url, options)))
  const names = urls.map(maskUrl)
  if (new Set(names).size < names.length) {
    throw new TypeError('The quorum: URL lists a server twice. List each server once.')
  }
  const { clock, nodeTimeoutMs, random } = options
  return await connectQuorum(engines, {
    names,
    ...(clock === undefined ? {} : { clock }),
    ...(random === undefined ? {} : { random }),
    ...(nodeTimeoutMs === undefined ? {} : { nodeTimeoutMs }),
  })
}
