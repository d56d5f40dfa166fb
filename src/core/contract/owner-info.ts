import type { Occupant } from './engine.ts'

/** Who stands at a place, in words a person can follow up. */
export interface OwnerInfo {
  readonly host?: string
  readonly pid?: number
  /** The `label` option of the lease. */
  readonly label?: string
  /** What a candidate said of itself in `campaign`. */
  readonly note?: string
}

/** The text that goes with a place. */
export function serializeOwnerInfo(about: OwnerInfo): string {
  return JSON.stringify(about)
}

/** Reads a place's text; anything that is not ours becomes an empty object. */
export function parseOwnerInfo(text: string): OwnerInfo {
  try {
    const value: unknown = JSON.parse(text)
    if (typeof value !== 'object' || value === null) return {}
    const { host, pid, label, note } = value as Record<string, unknown>
    return {
      ...(typeof host === 'string' ? { host } : {}),
      ...(typeof pid === 'number' ? { pid } : {}),
      ...(typeof label === 'string' ? { label } : {}),
      ...(typeof note === 'string' ? { note } : {}),
    }
  } catch {
    // A foreign value or an older format: an unknown holder is no reason to fail.
    return {}
  }
}

const CAPACITY_MARK = /^\{"of":(\d+)([,}]) ?/

/**
 * A place's text, and in front of it the capacity that the place came with: for engines that have
 * no other room for it which earlier versions leave alone. Text of ours stays JSON.
 */
export function withCapacity(about: string, capacity: number): string {
  const mark = `{"of":${capacity}`
  return about.startsWith('{"') ? `${mark},${about.slice(1)}` : `${mark}} ${about}`
}

/** Takes the capacity off again; `undefined` where an earlier version wrote none. */
export function splitCapacity(text: string): { about: string; capacity: number | undefined } {
  const found = CAPACITY_MARK.exec(text)
  if (found === null) return { about: text, capacity: undefined }
  const [mark, capacity, next] = found
  const rest = text.slice(mark.length)
  return { about: next === ',' ? `{${rest}` : rest, capacity: Number(capacity) }
}

/** An occupant for an error message. */
export function describeOccupant(occupant: Occupant): string {
  if (!occupant.ours) return 'a program that does not use Holdfast'
  const { host, pid, label } = parseOwnerInfo(occupant.about)
  if (occupant.identity === '') {
    // Of those who held it before, a server that lost its locks knows nothing.
    return pid === undefined
      ? 'nobody, but its server lost its locks, and older leases may still stand'
      : 'nobody, but kept for a minimum hold, a lock delay or a guarded transaction'
  }
  const process = pid === undefined ? occupant.identity : `process ${pid}`
  const where = host === undefined ? '' : ` on ${host}`
  return `${process}${where}${label === undefined ? '' : ` (${label})`}`
}
