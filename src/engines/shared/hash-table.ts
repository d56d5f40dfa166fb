import { bucketOf } from './bucket.ts'

/** Must be a power of two. */
const INITIAL_BUCKETS = 1024

/** Chains of this length are searched about as fast as a single node. */
const MAX_LOAD_FACTOR = 4

/** Identities end in random hex digits; this many are enough for millions of buckets. */
const HASHED_DIGITS = 8

export interface HashNode<T> {
  /** Tells apart nodes with the same key. Joining both into one key would be much slower. */
  readonly scope?: string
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

  /** Only the last `hashedLength` characters of a key are hashed. */
  constructor(keyOf: (node: T) => string, hashedLength: number = Number.POSITIVE_INFINITY) {
    this.#keyOf = keyOf
    this.#hashedLength = hashedLength
  }

  get size(): number {
    return this.#size
  }

  get(key: string, scope?: string): T | undefined {
    return this.#find(this.#bucketOf(key, scope), key, scope)
  }

  /** Returns the node that had this key and scope before. */
  set(node: T): T | undefined {
    if (this.#size >= this.#buckets.length * MAX_LOAD_FACTOR) this.#grow()
    const key = this.#keyOf(node)
    const bucket = this.#bucketOf(key, node.scope)
    const replaced = this.#find(bucket, key, node.scope)
    if (replaced !== undefined) this.#unlink(bucket, replaced)
    this.#link(bucket, node)
    return replaced
  }

  /** Returns the deleted node. */
  delete(key: string, scope?: string): T | undefined {
    const bucket = this.#bucketOf(key, scope)
    const node = this.#find(bucket, key, scope)
    if (node !== undefined) this.#unlink(bucket, node)
    return node
  }

  /** Does nothing if the node has been replaced. */
  deleteNode(node: T): void {
    this.#unlink(this.#bucketOf(this.#keyOf(node), node.scope), node)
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

  #find(bucket: number, key: string, scope: string | undefined): T | undefined {
    let node = this.#buckets[bucket]
    while (node !== undefined && (this.#keyOf(node) !== key || node.scope !== scope))
      node = node.nextInBucket
    return node
  }

  #link(bucket: number, node: T): void {
    node.nextInBucket = this.#buckets[bucket]
    this.#buckets[bucket] = node
    this.#size += 1
  }

  #unlink(bucket: number, node: T): void {
    let previous: T | undefined
    let found = this.#buckets[bucket]
    for (; found !== undefined && found !== node; found = found.nextInBucket) previous = found
    if (found === undefined) return
    if (previous === undefined) this.#buckets[bucket] = node.nextInBucket
    else previous.nextInBucket = node.nextInBucket
    node.nextInBucket = undefined
    this.#size -= 1
  }

  #grow(): void {
    const nodes = this.toArray()
    this.#buckets = Array.from({ length: this.#buckets.length * 2 })
    this.#size = 0
    for (const node of nodes) this.#link(this.#bucketOf(this.#keyOf(node), node.scope), node)
  }

  #bucketOf(key: string, scope: string | undefined): number {
    const { length } = this.#buckets
    const bucket = bucketOf(key, length, key.length - Math.min(key.length, this.#hashedLength))
    return scope === undefined ? bucket : bucket ^ bucketOf(scope, length)
  }
}

const identityOf = (node: { readonly identity: string }): string => node.identity

export function identityTable<
  T extends HashNode<T> & { readonly identity: string },
>(): HashTable<T> {
  return new HashTable<T>(identityOf, HASHED_DIGITS)
}
