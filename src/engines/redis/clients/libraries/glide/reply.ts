import type { Reply } from '../../base/transport.ts'

/** Converts a decoded RESP2 or RESP3 value to a `Reply`. */
export function toReply(value: unknown): Reply {
  switch (typeof value) {
    case 'string':
    case 'number':
      return value
    case 'boolean':
      return value ? 1 : 0
    case 'bigint':
      return Number(value)
    case 'object':
      return objectToReply(value)
    default:
      return null
  }
}

function objectToReply(value: object | null): Reply {
  if (value === null) return null
  if (Array.isArray(value)) return arrayToReply(value)
  if (value instanceof Uint8Array) return Buffer.from(value).toString()
  if (value instanceof Error) return value.message
  if (value instanceof Set) return arrayToReply([...value])
  const pairs = value instanceof Map ? [...value] : Object.entries(value)
  return arrayToReply(pairs.flat(1))
}

function arrayToReply(values: readonly unknown[]): Reply {
  // Most script replies contain only strings and numbers and need no copy.
  const isFlat = values.every((value) => typeof value === 'string' || typeof value === 'number')
  return isFlat ? (values as readonly Reply[]) : values.map(toReply)
}

/** Converts doubles to strings and GLIDE's key-value records to flat arrays. */
export function toResp2(value: unknown): unknown {
  if (typeof value === 'number') return Number.isInteger(value) ? value : String(value)
  if (!Array.isArray(value)) return value
  return value.flatMap((item: unknown) => {
    if (isPair(item)) return [toResp2(item.key), toResp2(item.value)]
    return [toResp2(item)]
  })
}

function isPair(value: unknown): value is { key: unknown; value: unknown } {
  return typeof value === 'object' && value !== null && 'key' in value && 'value' in value
}
