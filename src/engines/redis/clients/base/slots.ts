export const SLOT_COUNT = 16_384

/** The part of a key that Redis Cluster hashes, or `undefined` if it hashes the whole key. */
export function hashTag(key: string): string | undefined {
  const open = key.indexOf('{')
  if (open === -1) return undefined
  const close = key.indexOf('}', open + 1)
  return close > open + 1 ? key.slice(open + 1, close) : undefined
}

let lastKey = ''
let lastSlot = 0

/**
 * The Cluster slot of `key`, which must include the client's key prefix. Caches the last result,
 * because each layer of a call asks for the same key.
 */
export function slotOfKey(key: string): number {
  if (key !== lastKey) {
    lastSlot = slotOf(hashTag(key) ?? key)
    lastKey = key
  }
  return lastSlot
}

/** By slot: one more than the lowest number whose base-36 form hashes to it, or 0 if not found. */
let tags: Uint32Array | undefined
let searched = 0

/** A short, deterministic hash tag for `slot`. All slots share one brute-force search. */
export function tagOfSlot(slot: number): string {
  tags ??= new Uint32Array(SLOT_COUNT)
  while (tags[slot] === 0) {
    const found = slotOf(searched.toString(36))
    searched += 1
    tags[found] ||= searched
  }
  return ((tags[slot] as number) - 1).toString(36)
}

/** Redis Cluster specification, "Key distribution model". */
export function slotOf(text: string): number {
  return crc16(text) % SLOT_COUNT
}

/** The CRC of each byte. */
let crcTable: Uint16Array | undefined

function crcOfByte(byte: number): number {
  let crc = byte << 8
  for (let bit = 0; bit < 8; bit++) crc = crc & 0x80_00 ? (crc << 1) ^ 0x10_21 : crc << 1
  return crc
}

/** CRC-16/XMODEM of the UTF-8 bytes. Pass an earlier result as `initial` to continue from it. */
export function crc16(text: string, initial = 0): number {
  const table = (crcTable ??= Uint16Array.from({ length: 256 }, (_, byte) => crcOfByte(byte)))
  let crc = initial
  // Encoding costs more than hashing, and ASCII needs none.
  const bytes = /^[ -~]*$/.test(text) ? undefined : new TextEncoder().encode(text)
  for (let index = 0; index < (bytes ?? text).length; index++) {
    const byte = bytes?.[index] ?? text.charCodeAt(index)
    crc = ((crc << 8) & 0xff_ff) ^ (table[(crc >> 8) ^ byte] as number)
  }
  return crc
}
