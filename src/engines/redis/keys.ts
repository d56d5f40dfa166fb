import { bucketOf } from '../shared/bucket.ts'
import { crcOf, hashTag, SLOTS, slotOf, tagOfSlot } from './clients/base/slots.ts'

/** The keys of one lock. All are in the slot of `lock` on a Redis Cluster. */
export interface LockKeys {
  /** The plain string key; other programs can take a mutex with `SET key value NX PX`. */
  readonly lock: string
  readonly fence: string
  readonly line: string
  readonly alive: string
  readonly places: string
  /** This and the next only where several can hold at once: every kind but the mutex. */
  readonly holders: string
  readonly leases: string
}

/** The keys in which the processes of quorums note their lists of nodes, one slot for both. */
export function nodeListKeys(prefix: string): string[] {
  return ['lists', 'users'].map((part) => `{${prefix}quorum}~${part}`)
}

/**
 * The key in which a server keeps what is known of its history. On a Cluster it lies in the slot,
 * which one of the server's locks may lie in too.
 */
export function historyKey(prefix: string, clientPrefix: string, slot?: number): string {
  const key = (end: string) => `{${prefix}${end}}~history`
  // With a hash tag of the client's own, all of its keys have one slot.
  if (slot === undefined || hashTag(clientPrefix) !== undefined) return key('')
  if (hashTag(key('')) === undefined || prefix.includes('}'))
    return `{${tagOfSlot(slot)}}~history:${prefix}`
  const known = crcOf(prefix)
  let number = 0
  while (crcOf(number.toString(36), known) % SLOTS !== slot) number += 1
  return key(number.toString(36))
}

/**
 * Derives a lock's keys from its name. `clientPrefix` is what the client itself will put in front
 * of every key: the server hashes the key with it, so the hash tag must be found with it.
 */
export function lockKeys(prefix: string, name: string, clientPrefix: string): LockKeys {
  const lock = prefix + name
  if (isPartOfLock(lock)) {
    throw new RangeError(
      `name must not make the key ${JSON.stringify(lock)}: Holdfast keeps a part of another lock ` +
        'in keys of this form. Use another name, or a prefix such as "holdfast:".',
    )
  }
  const tag = tagFor(clientPrefix, lock)
  // A name without braces is its own tag; otherwise two names may share one and must be told apart.
  const base = tag === clientPrefix + lock ? '' : `:${lock}`
  const derived = (part: string) => `{${tag}}~${part}${base}`
  return {
    lock,
    fence: derived('fence'),
    line: derived('line'),
    alive: derived('alive'),
    places: derived('places'),
    holders: derived('holders'),
    leases: derived('leases'),
  }
}

/** How many locks have their keys kept, at most: a power of two. */
const KEPT = 256

/**
 * Finds the keys of locks by name, and keeps those of the last names. Who has a lock or waits for
 * it asks for the same keys again, and texts that were just put together are copied once more to
 * be sent.
 */
export function keysOf(prefix: string, clientPrefix: string): (name: string) => LockKeys {
  const kept: ({ readonly name: string; readonly keys: LockKeys } | undefined)[] = Array.from({
    length: KEPT,
  })
  return (name) => {
    const bucket = bucketOf(name, KEPT)
    let found = kept[bucket]
    if (found?.name !== name) {
      found = { name, keys: lockKeys(prefix, name, clientPrefix) }
      kept[bucket] = found
    }
    return found.keys
  }
}

/** A key in the slot of another one, named after it. It is no part of a lock. */
export function markKey(key: string, clientPrefix: string): string {
  const tag = tagFor(clientPrefix, key)
  return `{${tag}}~written${tag === clientPrefix + key ? '' : `:${key}`}`
}

/** Whether a key is one that Holdfast derives. A lock's own key is none, unless it has no prefix. */
export function isPartOfLock(key: string): boolean {
  return (
    key.startsWith('{') &&
    /^\{[^]*\}~(fence|line|alive|places|holders|leases|lists|users|history)(:|$)/.test(key)
  )
}

/** Text that, in braces after the client's prefix, hashes to the slot of the lock's key. */
function tagFor(clientPrefix: string, lock: string): string {
  const whole = clientPrefix + lock
  const tag = hashTag(whole)
  if (tag !== undefined) return tag
  // Without a hash tag the whole key is hashed, which braces around it keep unless it has its own.
  return whole.includes('}') ? tagOfSlot(slotOf(whole)) : whole
}
