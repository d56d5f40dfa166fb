import type { Claim, QueueEntry } from '../contract/engine.ts'

/** What a claim has that its place has not, or has otherwise. */
interface Terms {
  readonly wait: boolean
  readonly ticket: number | undefined
  readonly identity: string
  /** The smallest that a grant may draw, where that matters. */
  readonly fence: number | undefined
  readonly queued?: Claim['queued']
  readonly isOver?: Claim['isOver']
}

/**
 * A claim for a place, field by field: a copy that then gets one more field is made in twice the
 * time.
 */
export function claimOf(place: QueueEntry, terms: Terms): Claim {
  const { wait, ticket, identity, fence, queued, isOver } = terms
  const { name, shape, permits, ttlMs, waitTtlMs, grantTtlMs } = place
  const { minHoldMs, lockDelayMs, about } = place
  const claim: { -readonly [Key in keyof Claim]: Claim[Key] } = {
    name,
    shape,
    permits,
    identity,
    ttlMs,
    waitTtlMs,
    grantTtlMs,
    minHoldMs,
    lockDelayMs,
    about,
    wait,
  }
  if (fence !== undefined) claim.fence = fence
  if (ticket !== undefined) claim.ticket = ticket
  if (queued !== undefined) claim.queued = queued
  if (isOver !== undefined) claim.isOver = isOver
  return claim
}
