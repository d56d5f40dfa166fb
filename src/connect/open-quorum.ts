import type { Engine } from '../core/contract/engine.ts'
import { quorumUrls } from '../engines/shared/url-settings.ts'
import { restrict } from './capabilities.ts'
import type { ConnectOptions } from './options.ts'

/** Creates a quorum of the Redis servers that a `quorum:` URL lists. */
export async function openQuorum(list: string, options: ConnectOptions): Promise<Engine> {
  const urls = shareKeyPrefix(quorumUrls(list))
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
  return quorum(engines, { names, clock, random, nodeTimeoutMs })
}

/** Released versions also find it after a second `?`. Another reading would select other keys. */
const KEY_PREFIX = /^[^?]*\?(?:.*&|(?:.*?\?)??)(keyPrefix=[^&#]*)/

/** Like `prefix`, a `keyPrefix` on one node applies to all. */
function shareKeyPrefix(urls: string[]): string[] {
  const pairs = urls.map((url) => KEY_PREFIX.exec(url)?.[1])
  const [pair, other] = new Set(pairs.filter(Boolean))
  if (other) throw new TypeError('The quorum: URL has two values for keyPrefix. Set it once.')
  return pair ? urls.map((url) => `${url}${url.includes('?') ? '&' : '?'}${pair}`) : urls
}
