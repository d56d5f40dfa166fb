import type { RecordKind } from '../../../core/contract/engine.ts'
import { outOfRange } from '../../../core/options/validation.ts'
import { hashOf } from '../../shared/hash.ts'
import { crc16, hashTag, SLOT_COUNT, slotOf, slotOfKey, tagOfSlot } from '../clients/base/slots.ts'

/** The keys of one lock, all in the same Cluster hash slot. */
export interface LockKeys {
  /** A string key, so that other programs can share a mutex with `SET key value NX PX`. */
  readonly lock: string
  readonly fence: string
  readonly queue: string
  readonly alive: string
  readonly entries: string
  /** Those five and any mark: the KEYS that the acquire and the release of a mutex share. */
  readonly mutex: readonly string[]
  /** The text around the name of each part. See `permitKeys`. */
  readonly stem: string
  readonly suffix: string
  /** The clock mark, which many locks share. Outside a Cluster, it may hash to another slot. */
  readonly mark: string | undefined
}

/** The keys that store quorum node lists. They share a hash slot. */
export function nodeListKeys(prefix: string): string[] {
  return ['lists', 'users'].map((part) => `{${prefix}quorum}~${part}`)
}

/** The key of a server's recovery record. On a Cluster, it is chosen to hash to `slot`. */
export function recoveryKey(prefix: string, clientPrefix: string, slot?: number): string {
  const key = (suffix: string) => `{${prefix}${suffix}}~history`
  // A hash tag in the client's prefix puts every key in the same slot.
  if (slot === undefined || hashTag(clientPrefix) !== undefined) return key('')
  if (hashTag(key('')) === undefined || prefix.includes('}'))
    return `{${tagOfSlot(slot)}}~history:${prefix}`
  const prefixCrc = crc16(prefix)
  let counter = 0
  while (crc16(counter.toString(36), prefixCrc) % SLOT_COUNT !== slot) counter += 1
  return key(counter.toString(36))
}

/**
 * The key of the clock mark: one per prefix or, given a lock key, one per Cluster slot. The part
 * `history` keeps it out of the lock listings of early 0.1.0 builds.
 */
export function clockMarkKey(prefix: string, clientPrefix: string, lock?: string): string {
  const tag =
    hashTag(clientPrefix + prefix) ??
    (lock === undefined ? clientPrefix + prefix : tagOfSlot(slotOfKey(clientPrefix + lock)))
  return `{${tag}}~history:${prefix}~clock`
}

type MarkOf = (lock: string) => string

/**
 * Derives a lock's keys from its name. `clientPrefix` is added later by the client, but it affects
 * the hash slot and therefore the choice of hash tag.
 */
export function lockKeys(
  prefix: string,
  name: string,
  clientPrefix: string,
  markOf?: MarkOf,
): LockKeys {
  const lock = prefix + name
  if (isAuxiliaryKey(lock)) {
    throw outOfRange(
      `name must not produce the key ${JSON.stringify(lock)}: keys of this ` +
        'form are reserved for the internal data of other locks. Use another ' +
        'name, or a prefix such as "holdfast:".',
    )
  }
  const tag = tagFor(clientPrefix, lock)
  // Unless the tag is the whole key, several locks may share it, so append the lock key.
  const suffix = tag === clientPrefix + lock ? '' : `:${lock}`
  const stem = `{${tag}}~`
  const fence = `${stem}fence${suffix}`
  const queue = `${stem}line${suffix}`
  const alive = `${stem}alive${suffix}`
  const entries = `${stem}places${suffix}`
  const mark = markOf?.(lock)
  // Literals, because appending the mark would reallocate the array.
  const mutex =
    mark === undefined
      ? [lock, fence, queue, alive, entries]
      : [lock, fence, queue, alive, entries, mark]
  return { lock, fence, queue, alive, entries, mutex, stem, suffix, mark }
}

/** The two further keys of every kind except the mutex, which should not pay for them. */
export function permitKeys({ stem, suffix }: LockKeys): [holders: string, leases: string] {
  return [`${stem}holders${suffix}`, `${stem}leases${suffix}`]
}

/** Must be a power of two. */
const CACHE_SIZE = 256

/**
 * Returns `lockKeys` with a cache of recent names. Holders and waiters reuse the same keys, and a
 * freshly concatenated string costs an extra copy when it is sent.
 */
export function createKeyCache(
  prefix: string,
  clientPrefix: string,
  markOf?: MarkOf,
): (name: string) => LockKeys {
  const names = Array<string | undefined>(CACHE_SIZE).fill(undefined)
  const cache = Array<LockKeys | undefined>(CACHE_SIZE).fill(undefined)
  return (name) => {
    const bucket = hashOf(name) & (CACHE_SIZE - 1)
    if (names[bucket] !== name) {
      cache[bucket] = lockKeys(prefix, name, clientPrefix, markOf)
      names[bucket] = name
    }
    return cache[bucket] as LockKeys
  }
}

/** The key in which `fencedSet` stores the highest fencing token for `key`, in the same slot. */
export function fenceMarkerKey(key: string, clientPrefix: string): string {
  const tag = tagFor(clientPrefix, key)
  return `{${tag}}~written${tag === clientPrefix + key ? '' : `:${key}`}`
}

/** The key of a lock's record. It always ends in the lock key, so one pattern finds a prefix. */
export function recordKey(kind: RecordKind, lock: string, clientPrefix: string): string {
  return `{${tagFor(clientPrefix, lock)}}~${kind}:${lock}`
}

/** The ACL patterns that cover every key of an engine. A pattern cannot contain whitespace. */
export function keyRules(prefix: string, clientPrefix: string): string {
  const [own, client] = [prefix, clientPrefix].map((text) =>
    text.replace(/[\\*?[\]]/g, '\\$&').replace(/[\t-\r ]/g, '?'),
  )
  const patterns = new Set([`${own}*`, `{${own}*}~*`, `{*}~*:${own}*`, `{${client}${own}*}~*`])
  // Redis rejects any pattern after ~*.
  return clientPrefix + prefix === '' ? '~*' : [...patterns].map((p) => `~${client}${p}`).join(' ')
}

/** Whether a key has the form of Holdfast's auxiliary keys, as opposed to a lock key. */
export function isAuxiliaryKey(key: string): boolean {
  return (
    key.startsWith('{') &&
    /^\{[^]*\}~(fence|line|alive|places|holders|leases|lists|users|history)(:|$)/.test(key)
  )
}

/** A hash tag that maps to the slot of the lock key. */
function tagFor(clientPrefix: string, lock: string): string {
  const fullKey = clientPrefix + lock
  const tag = hashTag(fullKey)
  if (tag !== undefined) return tag
  // The whole key is hashed, so it can be its own tag unless it contains a closing brace.
  return fullKey.includes('}') ? tagOfSlot(slotOf(fullKey)) : fullKey
}
