import type { QueueEntry } from '../contract/engine.ts'
import { LeaseLostError } from '../contract/errors.ts'
import type { Runtime } from '../runtime/runtime.ts'
import { SIGNIFICANT_BLOCK_SHARE } from '../timing/timeout.ts'
import { acquireError, type PendingClaim } from './pending-claim.ts'

/** How many grants may expire unused before a call that does not wait gives up. */
export const MAX_UNUSED_GRANTS = 10

/** Counts the grants of one acquisition that expired, or may have, before it could use them. */
export class UnusedGrants {
  /** When grants started arriving already expired, without a blocked event loop to explain it. */
  expiredSince: number | undefined
  #count = 0

  /**
   * Whether an entry that is not granted may have had a grant that expired unseen. `claim` is the
   * request that found that out; without it, a poll found no entry.
   */
  mayHaveMissed(
    { grantTtlMs }: QueueEntry,
    claim: PendingClaim | undefined,
    now: number,
    blockedMs: number,
  ): boolean {
    if (claim !== undefined) {
      const mayBeUnseen = claim.ambiguousFailure !== undefined || blockedMs > 0
      const mayHaveExpired = now - claim.sentAt >= grantTtlMs / 2
      if (!mayBeUnseen || !mayHaveExpired || this.#count >= MAX_UNUSED_GRANTS) return false
    }
    this.#count += 1
    return true
  }

  /** Records a grant that arrived too late. Returns the error to give up with, if it is time to. */
  onExpired(
    { clock, engine, requestTimeoutMs }: Runtime,
    grant: { lock: string; fence: number; ttlMs: number; blockedMs: number; waits: boolean },
  ): Error | undefined {
    const { lock, fence, ttlMs, blockedMs, waits } = grant
    if (blockedMs >= ttlMs * SIGNIFICANT_BLOCK_SHARE) {
      this.expiredSince = undefined
      if (waits || ++this.#count < MAX_UNUSED_GRANTS) return undefined
      return new LeaseLostError(lock, fence, 'expired', undefined, blockedMs)
    }
    this.expiredSince ??= clock.now()
    if (clock.now() < this.expiredSince + requestTimeoutMs) return undefined
    const problem = 'replies take longer than the lease lasts; raise ttlMs'
    return acquireError(engine, lock, problem, { timedOut: true })
  }
}
