/** Hashes `text` from index `start` to a bucket index. `bucketCount` must be a power of two. */
export function bucketOf(text: string, bucketCount: number, start = 0): number {
  let hash = 0
  for (let index = Math.max(0, start); index < text.length; index++) {
    hash = Math.imul(hash, 31) + text.charCodeAt(index)
  }
  return (hash ^ (hash >>> 15)) & (bucketCount - 1)
}
