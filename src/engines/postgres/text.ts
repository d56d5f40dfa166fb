import { SEPARATOR } from './schema.ts'

/**
 * PostgreSQL text holds no NUL, and the parts of a call must not hold what stands between them.
 * Every character keeps its own code: a prefix of a text stays a prefix.
 */
export function encode(text: string): string {
  if (!text.includes('\0') && !text.includes('\u0001')) return text
  return text.replaceAll('\u0001', '\u0001b').replaceAll('\0', '\u0001a')
}

export function decode(text: string): string {
  if (!text.includes('\u0001')) return text
  return text.replaceAll('\u0001a', '\0').replaceAll('\u0001b', '\u0001')
}

/** The parts of a call as the one text that the functions in the database take. */
export function joined(parts: readonly (string | number)[]): string {
  return parts.join(SEPARATOR)
}

/**
 * A question for the primary. Poolers and clients that share reads among replicas take every SELECT
 * for one, also one that calls a function which writes; what locks for a write goes to the primary.
 */
export function askPrimary(select: string): string {
  return `${select} FOR UPDATE`
}

/** Whole microseconds, as the database counts. */
export function micros(ms: number): number {
  return Math.round(ms * 1000)
}
