import type { Kind, QueueEntry } from '../../../core/contract/engine.ts'

/**
 * The version of the stored format and of the rule that replays it. Processes with the same version
 * must compute the same state, so any change in what `LockQueue` decides needs a new one.
 */
export const FORMAT_VERSION = 1

/** A `QueueEntry` as JSON, without its name. */
export type EntrySnapshot = readonly [
  identity: string,
  kind: Kind,
  capacity: number,
  permits: number,
  ttlMs: number,
  waitTtlMs: number,
  grantTtlMs: number,
  minHoldMs: number,
  lockDelayMs: number,
  intendedTtlMs: number | null,
  fence: number | null,
  about: string,
]

/** A holder with its fencing token, or a waiter with its ticket. */
export type MemberSnapshot = readonly [
  entry: EntrySnapshot,
  fenceOrTicket: number,
  since: number,
  expiresAt: number,
]

/** The whole state of a `LockQueue`, as JSON. */
export interface QueueSnapshot {
  readonly version: number
  readonly kind: Kind
  readonly lastFence: number
  readonly lastTicket: number
  readonly holders: readonly MemberSnapshot[]
  readonly cooldowns: readonly MemberSnapshot[]
  readonly waiters: readonly MemberSnapshot[]
}

/** The data is intact, and processes of a later version may be using it. */
export class NewerFormatError extends RangeError {}

export function checkVersion(version: unknown): void {
  if (version === FORMAT_VERSION) return
  const isNewer = Number.isSafeInteger(version) && (version as number) > FORMAT_VERSION
  const message = `unknown format version ${String(version)}, expected ${FORMAT_VERSION}`
  throw isNewer ? new NewerFormatError(message) : new RangeError(message)
}

export function saveEntry(entry: QueueEntry): EntrySnapshot {
  return [
    entry.identity,
    entry.shape.kind,
    entry.shape.capacity,
    entry.permits,
    entry.ttlMs,
    entry.waitTtlMs,
    entry.grantTtlMs,
    entry.minHoldMs,
    entry.lockDelayMs,
    entry.intendedTtlMs ?? null,
    entry.fence ?? null,
    entry.about,
  ]
}

export function loadEntry(name: string, stored: EntrySnapshot): QueueEntry {
  const [identity, kind, capacity, permits, ttlMs, waitTtlMs, grantTtlMs, ...rest] = stored
  const [minHoldMs, lockDelayMs, intendedTtlMs, fence, about] = rest
  return {
    name,
    identity,
    shape: { kind, capacity },
    permits,
    ttlMs,
    waitTtlMs,
    grantTtlMs,
    minHoldMs,
    lockDelayMs,
    about,
    ...(intendedTtlMs !== null && { intendedTtlMs }),
    ...(fence !== null && { fence }),
  }
}
