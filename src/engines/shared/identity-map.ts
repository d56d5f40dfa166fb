import { bucketOf } from './bucket.ts'

/** A power of two. */
const FIRST_BUCKETS = 1024

/** Four to a bucket are found as fast as one. */
const MOST_TO_A_BUCKET = 4

/** Enough random digits to tell the buckets of millions. */
const DIGITS = 8

/** What is kept for one identity, and what is kept behind it in the same bucket. */
export interface IdentityMapNode<T> {
  readonly identity: string
  nextInBucket: T | undefined
}

/**
 * Finds by identity what comes and goes with every call. A Map would make a new table every few
 * calls, see `Chain`. Identities end in random digits, which spread them evenly.
 */
export class IdentityMap<T extends IdentityMapNode<T>> {
  #buckets: (T | undefined)[] = Array.from({ length: FIRST_BUCKETS })
  #size = 0

  get size(): number {
    return this.#size
  }

  get(identity: string): T | undefined {
    let kept = this.#buckets[this.#bucketOf(identity)]
    while (kept !== undefined && kept.identity !== identity) kept = kept.nextInBucket
    return kept
  }

  /** Nothing is kept for its identity yet. */
  add(kept: T): void {
    if (this.#size >= this.#buckets.length * MOST_TO_A_BUCKET) this.#grow()
    this.#put(kept)
    this.#size += 1
  }

  delete(identity: string): void {
    const bucket = this.#bucketOf(identity)
    let before: T | undefined
    for (let kept = this.#buckets[bucket]; kept !== undefined; kept = kept.nextInBucket) {
      if (kept.identity === identity) {
        if (before === undefined) this.#buckets[bucket] = kept.nextInBucket
        else before.nextInBucket = kept.nextInBucket
        kept.nextInBucket = undefined
        this.#size -= 1
        return
      }
      before = kept
    }
  }

  clear(): void {
    this.#buckets.fill(undefined)
    this.#size = 0
  }

  #put(kept: T): void {
    const bucket = this.#bucketOf(kept.identity)
    kept.nextInBucket = this.#buckets[bucket]
    this.#buckets[bucket] = kept
  }

  #grow(): void {
    const all = this.toArray()
    this.#buckets = Array.from({ length: this.#buckets.length * 2 })
    for (const kept of all) this.#put(kept)
  }

  #bucketOf(identity: string): number {
    return bucketOf(identity, this.#buckets.length, identity.length - DIGITS)
  }

  /** All that are kept now, in no order. */
  toArray(): T[] {
    const all: T[] = []
    for (const first of this.#buckets) {
      for (let kept = first; kept !== undefined; kept = kept.nextInBucket) all.push(kept)
    }
    return all
  }
}
