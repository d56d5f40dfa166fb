/** A power of two, and about the number of calls that the core keeps in flight. */
export const LOCK_BUCKETS = 1024

export interface LockTableNode<T> {
  readonly lock: string
  /** The lock's hash, below `LOCK_BUCKETS`. */
  readonly bucket: number
  nextInBucket: T | undefined
}

/**
 * An intrusive hash table with one node per lock. A `Map` would reallocate its table every few
 * calls, and each discarded table keeps later ones alive until a full garbage collection.
 */
export class LockTable<T extends LockTableNode<T>> {
  size = 0
  readonly #buckets: (T | undefined)[] = Array<undefined>(LOCK_BUCKETS).fill(undefined)

  /** The stored node for the lock of `node`. */
  find({ lock, bucket }: T): T | undefined {
    let found = this.#buckets[bucket]
    while (found !== undefined && found.lock !== lock) found = found.nextInBucket
    return found
  }

  /** Replaces any node for the same lock, and returns it. */
  set(node: T): T | undefined {
    const replaced = this.size === 0 ? undefined : this.find(node)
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
