// A storage format of Redis and SQLite. In the contract, the capacity is `QueueEntry.shape`.
const CAPACITY_PREFIX = /^\{"of":(\d+)([,}]) ?/

/**
 * Embeds an entry's capacity in its owner info, for engines that have no other field that early
 * 0.1.0 builds preserve. Serialized `OwnerInfo` remains valid JSON.
 */
export function withCapacity(about: string, capacity: number): string {
  const prefix = `{"of":${capacity}`
  return about.startsWith('{"') ? `${prefix},${about.slice(1)}` : `${prefix}} ${about}`
}

/** Reverses `withCapacity`. Entries written by early 0.1.0 builds have no capacity. */
export function splitCapacity(text: string): { about: string; capacity: number | undefined } {
  const match = CAPACITY_PREFIX.exec(text)
  if (match === null) return { about: text, capacity: undefined }
  const [prefix, capacity, separator] = match
  const rest = text.slice(prefix.length)
  return { about: separator === ',' ? `{${rest}` : rest, capacity: Number(capacity) }
}
