import { bucketOf } from './bucket.ts'

/** Must be a power of two. */
const INITIAL_BUCKETS = 1024

/** Chains of this length are searched about as fast as a single node. */
const MAX_LOAD_FACTOR = 4

/** Identities end in random hex digits; this many are enough for millions of buckets. */
const HASHED_DIGITS = 8

export interface IdentityMapNode<T> {
  readonly identity: string
  /** Tells apart nodes with the same identity. Joining both into one key would be much slower. */
  readonly scope?: string
  nextInBucket: T | undefined
}

/**
 * An intrusive hash table for objects that are added and deleted with every lock call. Under that
 * churn, a `Map` would reallocate its table every few calls.
 */
export class IdentityMap<T extends IdentityMapNode<T>> {
  #buckets: (T | undefined)[] = Array.from({ length: INITIAL_BUCKETS })
  #size = 0

  get size(): number {
    return this.#size
  }

  get(identity: string, scope?: string): T | undefined {
    let node = this.#buckets[this.#bucketOf(identity, scope)]
    while (node !== undefined && (node.identity !== identity || node.scope !== scope))
      node = node.nextInBucket
    return node
  }

  /** The map must not have a node with this identity and scope yet. */
  add(node: T): void {
    if (this.#size >= this.#buckets.length * MAX_LOAD_FACTOR) this.#grow()
    this.#insert(node)
    this.#size += 1
  }

  /** Returns the deleted node. */
  delete(identity: string, scope?: string): T | undefined {
    const bucket = this.#bucketOf(identity, scope)
    let previous: T | undefined
    for (let node = this.#buckets[bucket]; node !== undefined; node = node.nextInBucket) {
      if (node.identity === identity && node.scope === scope) {
        if (previous === undefined) this.#buckets[bucket] = node.nextInBucket
        else previous.nextInBucket = node.nextInBucket
        node.nextInBucket = undefined
        this.#size -= 1
        return node
      }
      previous = node
    }
    return undefined
  }

  clear(): void {
    this.#buckets.fill(undefined)
    this.#size = 0
  }

  #insert(node: T): void {
    const bucket = this.#bucketOf(node.identity, node.scope)
    node.nextInBucket = this.#buckets[bucket]
    this.#buckets[bucket] = node
  }

  #grow(): void {
    const nodes = this.toArray()
    this.#buckets = Array.from({ length: this.#buckets.length * 2 })
    for (const node of nodes) this.#insert(node)
  }

  #bucketOf(identity: string, scope: string | undefined): number {
    const { length } = this.#buckets
    const bucket = bucketOf(identity, length, identity.length - HASHED_DIGITS)
    return scope === undefined ? bucket : bucket ^ bucketOf(scope, length)
  }

  /** A snapshot, in no particular order. */
  toArray(): T[] {
    const nodes: T[] = []
    for (const first of this.#buckets) {
      for (let node = first; node !== undefined; node = node.nextInBucket) nodes.push(node)
    }
    return nodes
  }
}
