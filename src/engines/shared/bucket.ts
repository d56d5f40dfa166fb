/** Which of so many buckets, a power of two, a text belongs to, by what it has from `first` on. */
export function bucketOf(text: string, buckets: number, first = 0): number {
  let hash = 0
  for (let at = Math.max(0, first); at < text.length; at++) {
    hash = Math.imul(hash, 31) + text.charCodeAt(at)
  }
  return (hash ^ (hash >>> 15)) & (buckets - 1)
}
