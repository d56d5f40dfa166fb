export const SLOT_COUNT = 16_384

/** The part of a key that Redis Cluster hashes, or `undefined` if it hashes the whole key. */
export function hashTag(key: string): string | undefined {
  const open = key.indexOf('{')
  if (open === -1) return undefined
  const close = key.indexOf('}', open + 1)
  return close > open + 1 ? key.slice(open + 1, close) : undefined
}

/** The Cluster slot of `key`, which must include the client's key prefix. */
export function slotOfKey(key: string): number {
  return slotOf(hashTag(key) ?? key)
}

const tags = new Map<number, string>()

/** A short, deterministic hash tag for `slot`. Cached, because it is found by brute force. */
export function tagOfSlot(slot: number): string {
  const cached = tags.get(slot)
  if (cached !== undefined) return cached
  for (let number = 0; ; number++) {
    const text = number.toString(36)
    if (slotOf(text) !== slot) continue
    tags.set(slot, text)
    return text
  }
}

/** Redis Cluster specification, "Key distribution model". */
export function slotOf(text: string): number {
  return crc16(text) % SLOT_COUNT
}

/** CRC-16/XMODEM of the UTF-8 bytes. Pass an earlier result as `initial` to continue from it. */
export function crc16(text: string, initial = 0): number {
  let crc = initial
  for (const byte of new TextEncoder().encode(text)) {
    crc ^= byte << 8
    for (let bit = 0; bit < 8; bit++) {
      crc = crc & 0x80_00 ? ((crc << 1) ^ 0x10_21) & 0xff_ff : (crc << 1) & 0xff_ff
    }
  }
  return crc
}
