/** Hashes `text` from index `start` to 30 bits, which V8 stores without an allocation. */
export function hashOf(text: string, start = 0): number {
  let hash = 0
  for (let index = start; index < text.length; index++) {
    hash = (Math.imul(hash, 31) + text.charCodeAt(index)) | 0
  }
  return (hash ^ (hash >>> 15)) & (2 ** 30 - 1)
}
