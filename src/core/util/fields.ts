/** Reading stored JSON that may be damaged, or that a later version may have extended. */

/** Returns the usable part of a value, or `undefined` if it has none. */
export type Reader = (value: unknown) => unknown

type Fields = Record<string, unknown>

/** The range of a `Date`. Formatting a time outside it throws. */
const MAX_DATE_MS = 8.64e15

export function isObject(value: unknown): value is Fields {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

/** Whether `values` is a list that starts with values of these types. */
export function hasTypes(values: unknown, types: readonly string[]): boolean {
  return Array.isArray(values) && types.every((type, index) => typeof values[index] === type)
}

export function text(value: unknown): string | undefined {
  return typeof value === 'string' ? value : undefined
}

export function flag(value: unknown): boolean | undefined {
  return typeof value === 'boolean' ? value : undefined
}

/** A count, a duration or a revision: not negative, and small enough to be incremented. */
export function amount(value: unknown): number | undefined {
  const isUsable = typeof value === 'number' && value >= 0 && value <= Number.MAX_SAFE_INTEGER
  return isUsable ? value : undefined
}

export function time(value: unknown): number | undefined {
  return typeof value === 'number' && Math.abs(value) <= MAX_DATE_MS ? value : undefined
}

export function nullable(read: Reader): Reader {
  return (value) => (value === null ? null : read(value))
}

/** Omits the unusable elements. */
export function listOf(read: Reader): Reader {
  return (value) =>
    Array.isArray(value) ? value.map(read).filter((each) => each !== undefined) : undefined
}

/** A reader whose field is `required` makes its whole object unusable if it returns nothing. */
export interface Field {
  readonly read: (value: unknown, object: Fields) => unknown
  readonly required: true
}

export function required(read: Field['read']): Field {
  return { read, required: true }
}

export function orElse(read: Reader, fallback: unknown): Reader {
  return (value) => read(value) ?? fallback
}

/**
 * Repairs an object in place, so it must come straight from `JSON.parse`. Unknown fields and the
 * order of fields stay. Each reader also receives the object, with the earlier fields repaired.
 */
export function objectOf<T>(fields: Record<keyof T, Field | Field['read']>): Reader {
  const entries = Object.entries<Field | Field['read']>(fields)
  return (object) => {
    if (!isObject(object)) return undefined
    for (const [key, field] of entries) {
      const value = ('read' in field ? field.read : field)(object[key], object)
      if (value !== undefined) object[key] = value
      else if ('required' in field) return undefined
      else if (key in object) delete object[key]
    }
    return object
  }
}
