export const SLOTS = 16_384

/** The part of a key that Redis Cluster hashes, `undefined` when it is the whole key. */
export function hashTag(key: string): string | undefined {
  const open = key.indexOf('{')
  if (open === -1) return undefined
  const close = key.indexOf('}', open + 1)
  return close > open + 1 ? key.slice(open + 1, close) : undefined
}

/** The slot of a key on a Redis Cluster, given as the server sees it. */
export function slotOfKey(key: string): number {
  return slotOf(hashTag(key) ?? key)
}

const tags = new Map<number, string>()

/** A short text that hashes to `slot`, always the same one; kept, since the search is long. */
export function tagOfSlot(slot: number): string {
  const known = tags.get(slot)
  if (known !== undefined) return known
  for (let number = 0; ; number++) {
    const text = number.toString(36)
    if (slotOf(text) !== slot) continue
    tags.set(slot, text)
    return text
  }
}

/** Redis Cluster specification, "Key distribution model". */
export function slotOf(text: string): number {
  return crcOf(text) % SLOTS
}

/** CRC-16/XMODEM of the UTF-8 bytes, behind those that `crc` was computed from. */
export function crcOf(text: string, before = 0): number {
  let crc = before
  for (const byte of new TextEncoder().encode(text)) {
    crc ^= byte << 8
    for (let bit = 0; bit < 8; bit++) {
      crc = crc & 0x80_00 ? ((crc << 1) ^ 0x10_21) & 0xff_ff : (crc << 1) & 0xff_ff
    }
  }
  return crc
}
