import { hashOf } from './hash.ts'

/** Must be a power of two. */
const INITIAL_BUCKETS = 1024

/** Chains of this length are searched about as fast as a single node. */
const MAX_LOAD_FACTOR = 4

/** Identities end in random hex digits; this many are enough for millions of buckets. */
const HASHED_DIGITS = 8

export interface HashNode<T> {
  /** Tells apart nodes with the same key. Joining both into one key would be much slower. */
  readonly scope?: string
  /** Only the table may write these two. */
  hash: number
  nextInBucket: T | undefined
}

/**
 * An intrusive hash table for objects that are added and deleted with every lock call. Under that
 * churn, a `Map` would reallocate its table every few calls, and each discarded table keeps later
 * ones alive until a full garbage collection.
 */
export class HashTable<T extends HashNode<T>> {
  readonly #keyOf: (node: T) => string
  readonly #hashedLength: number
  #buckets: (T | undefined)[] = Array.from({ length: INITIAL_BUCKETS })
  #size = 0
  /** A lookup is often followed by a change to the same key. */
  #lastKey: string | undefined
  #lastScope: string | undefined
  #lastHash = 0

  /** Only the last `hashedLength` characters of a key are hashed. */
  constructor(keyOf: (node: T) => string, hashedLength: number = Number.POSITIVE_INFINITY) {
    this.#keyOf = keyOf
    this.#hashedLength = hashedLength
  }

  get size(): number {
    return this.#size
  }

  get(key: string, scope?: string): T | undefined {
    if (this.#size === 0) return undefined
    const hash = this.#hashOf(key, scope)
    let node = this.#buckets[this.#bucketOf(hash)]
    while (node && (node.hash !== hash || this.#keyOf(node) !== key || node.scope !== scope))
      node = node.nextInBucket
    return node
  }

  /** Returns the node that had this key and scope before. */
  set(node: T): T | undefined {
    if (this.#size >= this.#buckets.length * MAX_LOAD_FACTOR) this.#grow()
    const key = this.#keyOf(node)
    const replaced = this.delete(key, node.scope)
    node.hash = this.#hashOf(key, node.scope)
    this.#link(node)
    return replaced
  }

  /** Returns the deleted node. */
  delete(key: string, scope?: string): T | undefined {
    const node = this.get(key, scope)
    if (node !== undefined) this.deleteNode(node)
    return node
  }

  /** Does nothing if the node has been replaced. */
  deleteNode(node: T): void {
    const bucket = this.#bucketOf(node.hash)
    let previous: T | undefined
    let found = this.#buckets[bucket]
    for (; found !== undefined && found !== node; found = found.nextInBucket) previous = found
    if (found === undefined) return
    if (previous === undefined) this.#buckets[bucket] = node.nextInBucket
    else previous.nextInBucket = node.nextInBucket
    node.nextInBucket = undefined
    this.#size -= 1
  }

  clear(): void {
    this.#buckets.fill(undefined)
    this.#size = 0
  }

  /** A snapshot, in no particular order. */
  toArray(): T[] {
    const nodes: T[] = []
    for (const first of this.#buckets) {
      for (let node = first; node !== undefined; node = node.nextInBucket) nodes.push(node)
    }
    return nodes
  }

  #link(node: T): void {
    const bucket = this.#bucketOf(node.hash)
    node.nextInBucket = this.#buckets[bucket]
    this.#buckets[bucket] = node
    this.#size += 1
  }

  #grow(): void {
    const nodes = this.toArray()
    this.#buckets = Array.from({ length: this.#buckets.length * 2 })
    this.#size = 0
    for (const node of nodes) this.#link(node)
  }

  #bucketOf(hash: number): number {
    return hash & (this.#buckets.length - 1)
  }

  #hashOf(key: string, scope: string | undefined): number {
    if (key !== this.#lastKey || scope !== this.#lastScope) {
      const hash = hashOf(key, Math.max(0, key.length - this.#hashedLength))
      this.#lastKey = key
      this.#lastScope = scope
      this.#lastHash = scope === undefined ? hash : hash ^ hashOf(scope)
    }
    return this.#lastHash
  }
}

const identityOf = (node: { readonly identity: string }): string => node.identity

export function identityTable<
  T extends HashNode<T> & { readonly identity: string },
>(): HashTable<T> {
  return new HashTable<T>(identityOf, HASHED_DIGITS)
}
