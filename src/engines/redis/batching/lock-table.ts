import { bucketOf } from '../../shared/bucket.ts'

/** A power of two, and about the number of calls that the core keeps in flight. */
const BUCKETS = 1024

export interface LockTableNode<T> {
  readonly lock: string
  /** From `lockBucket`. */
  readonly bucket: number
  nextInBucket: T | undefined
}

export function lockBucket(lock: string): number {
  return bucketOf(lock, BUCKETS)
}

/**
 * An intrusive hash table with one node per lock. A `Map` would reallocate its table every few
 * calls, and each discarded table keeps later ones alive until a full garbage collection.
 */
export class LockTable<T extends LockTableNode<T>> {
  size = 0
  readonly #buckets: (T | undefined)[] = Array.from({ length: BUCKETS })

  /** The stored node for the lock of `node`. */
  find({ lock, bucket }: T): T | undefined {
    let found = this.#buckets[bucket]
    while (found !== undefined && found.lock !== lock) found = found.nextInBucket
    return found
  }

  /** Replaces any node for the same lock, and returns it. */
  set(node: T): T | undefined {
    const replaced = this.find(node)
    if (replaced !== undefined) this.delete(replaced)
    node.nextInBucket = this.#buckets[node.bucket]
    this.#buckets[node.bucket] = node
    this.size += 1
    return replaced
  }

  /** Does nothing if the node has been replaced. */
  delete(node: T): void {
    let previous: T | undefined
    let found = this.#buckets[node.bucket]
    for (; found !== undefined && found !== node; found = found.nextInBucket) previous = found
    if (found === undefined) return
    if (previous === undefined) this.#buckets[node.bucket] = node.nextInBucket
    else previous.nextInBucket = node.nextInBucket
    node.nextInBucket = undefined
    this.size -= 1
  }
}
