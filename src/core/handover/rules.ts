import type { QueueEntry } from '../contract/engine.ts'
import type { HandoverMode } from '../options/options.ts'

/** Random arrivals often form a shorter queue at a lock that keeps up. */
const BEHIND_WAITERS = 8
/** If all handoffs ahead of a call take less time, strict order costs too little to give it up. */
const BEHIND_HANDOFFS_MS = 40
/** With longer holds, handoffs take less than a fifth of the lock's time. */
const MAX_HANDOFFS_PER_HOLD = 4
/** Makes the one handoff of a turn a small part of it. */
const TURN_ROUND_TRIPS = 20
/** Limits how long other processes wait for a turn on a distant server. */
const MAX_TURN_MS = 500
/** The bound of the fairness guarantee. */
const MAX_OVERTAKE_MS = 1000

/**
 * How many fencing tokens each renewal of a turn reserves. It allows that many passes in one round
 * trip, and is small enough to stay behind the microsecond clock that issues tokens.
 */
export const RESERVED_TOKENS = 200

/** What a process has measured of its latest leases of a mutex. */
export interface Pace {
  /** The round trip of a release. */
  readonly releaseMs: number
  /** The time from the end of one hold to the start of the next. */
  readonly handoffMs: number
  readonly holdMs: number
  /** Whether the latest lease could have received the lock and passed it on. */
  readonly canPass: boolean
}

/** What decides whether a call may receive a lock. */
export interface CallTerms {
  readonly entry: QueueEntry
  /** The owner info that its own queue entry has, or would have. */
  readonly about: string
  readonly startedAt: number
  /** The time of its position in the queue, which is earlier if it has inherited an entry. */
  readonly queuedAt: number
  /** Unset if the call neither passes nor receives the lock. */
  readonly handover: HandoverMode | undefined
}

/** The limits of a turn, which are fixed at the engine's grant. */
export interface TurnTerms {
  readonly first: CallTerms
  readonly lengthMs: number
  /** Calls that are made after this time wait for another turn. */
  readonly lastCallAt: number
  /** How many fencing tokens a renewal reserves. */
  readonly tokens: number
  /** Whether a renewal follows each pass, and leases have unique identities. */
  readonly isConfirmed: boolean
}

/** Whether handoffs limit a lock, for a call that joins its queue after `waiters` others. */
export function isBehind(pace: Pace, waiters: number): boolean {
  return (
    waiters >= BEHIND_WAITERS &&
    waiters * pace.handoffMs >= BEHIND_HANDOFFS_MS &&
    turnLengthMs('auto', pace) > 0
  )
}

/** How long a turn lasts, or 0 if none would save much. */
export function turnLengthMs(mode: HandoverMode | undefined, pace: Pace): number {
  if (mode !== 'auto') return mode?.withinMs ?? 0
  const lengthMs = Math.min(MAX_TURN_MS, TURN_ROUND_TRIPS * pace.releaseMs)
  const maxHoldMs = Math.min(lengthMs / 2, MAX_HANDOFFS_PER_HOLD * pace.handoffMs)
  return pace.canPass && pace.holdMs < maxHoldMs ? lengthMs : 0
}

/** The turn that starts with a grant to `first`, if any. */
export function termsOfTurn(first: CallTerms, pace: Pace, now: number): TurnTerms | undefined {
  const { handover } = first
  const lengthMs = turnLengthMs(handover, pace)
  if (lengthMs === 0) return undefined
  if (typeof handover === 'object') {
    const lastCallAt = lastCallOf(first)
    return { first, lengthMs, lastCallAt, tokens: handover.passes, isConfirmed: false }
  }
  // Callers that loop would otherwise fill every turn, while those of other processes time out.
  const lastCallAt = Math.min(now, lastCallOf(first))
  return { first, lengthMs, lastCallAt, tokens: RESERVED_TOKENS, isConfirmed: true }
}

/** Whether a call may receive the lock in this turn. The entry must be right for its lease too. */
export function mayReceive(
  call: CallTerms,
  { first, lastCallAt }: Pick<TurnTerms, 'first' | 'lastCallAt'>,
): boolean {
  return (
    call.startedAt <= lastCallAt &&
    isSameMode(call.handover, first.handover) &&
    call.about === first.about &&
    call.entry.ttlMs === first.entry.ttlMs &&
    call.entry.grantTtlMs === first.entry.grantTtlMs &&
    call.entry.lockDelayMs === first.entry.lockDelayMs
  )
}

/** Whether a call may take over the queue position of `first`, which has given up. */
export function mayInherit(call: CallTerms, first: CallTerms): boolean {
  return first.handover !== undefined && mayReceive(call, { first, lastCallAt: lastCallOf(first) })
}

/** The latest call that may use the queue position of this one. */
function lastCallOf({ handover, queuedAt }: CallTerms): number {
  return handover === 'auto' ? queuedAt + MAX_OVERTAKE_MS : Number.POSITIVE_INFINITY
}

function isSameMode(a: HandoverMode | undefined, b: HandoverMode | undefined): boolean {
  if (typeof a !== 'object' || typeof b !== 'object') return a === b
  return a.passes === b.passes && a.withinMs === b.withinMs
}
