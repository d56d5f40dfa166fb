/**
 * The protocol's decisions as pure functions, so that the model checkers in test/engines/model
 * explore the same code that the engine runs.
 */

/** A majority is always of the configured nodes, not of those that reply. */
export function majorityOf(nodeCount: number): number {
  return Math.floor(nodeCount / 2) + 1
}

/** The fencing token that a node granted; `no` if it refused, failed or timed out. */
export type GrantVote = number | 'no' | 'pending'

export type GrantDecision =
  | { readonly step: 'report' | 'raise'; readonly fence: number }
  | { readonly step: 'denied' | 'pending' }

/**
 * A fencing token can be reported once a majority has exactly that value. If the tokens differ, the
 * largest must first be written to a majority. Otherwise the next holder's majority might overlap
 * only with nodes that issued a smaller one, and tokens could go backwards.
 */
export function decideGrant(votes: readonly GrantVote[]): GrantDecision {
  const majority = majorityOf(votes.length)
  const fences = votes.filter((vote) => typeof vote === 'number')
  for (const fence of fences) {
    if (countOf(fences, fence) >= majority) return { step: 'report', fence }
  }
  if (fences.length >= majority) return { step: 'raise', fence: Math.max(...fences) }
  const pending = countOf(votes, 'pending')
  return { step: fences.length + pending < majority ? 'denied' : 'pending' }
}

/** A node confirms a raised token only if the entry still held the lock when it was written. */
export function decideRaise(
  votes: readonly GrantVote[],
  fence: number,
): 'confirmed' | 'failed' | 'pending' {
  const majority = majorityOf(votes.length)
  const confirmed = countOf(votes, fence)
  if (confirmed >= majority) return 'confirmed'
  return confirmed + countOf(votes, 'pending') < majority ? 'failed' : 'pending'
}

/** `unknown` means that the node gave no usable reply. */
export type RenewalVote = 'held' | 'absent' | 'unknown' | 'pending'

/**
 * A lease is held if a majority confirms it, and lost once a majority no longer can. In between its
 * status is unknown, and the holder retries until its deadline.
 */
export function decideRenewal(votes: readonly RenewalVote[]): RenewalVote {
  const majority = majorityOf(votes.length)
  if (countOf(votes, 'held') >= majority) return 'held'
  if (votes.length - countOf(votes, 'absent') < majority) return 'absent'
  return countOf(votes, 'pending') > 0 ? 'pending' : 'unknown'
}

/** The latest time at which a majority still has the lease. */
export function majorityDeadline(deadlines: readonly number[], nodeCount: number): number {
  const latestFirst = [...deadlines].sort((a, b) => b - a)
  return latestFirst[majorityOf(nodeCount) - 1] ?? Number.NEGATIVE_INFINITY
}

/** The value, if any, that a majority of all nodes reported. */
export function majorityValue<T>(values: readonly T[], nodeCount: number): T | undefined {
  return values.find((value) => countOf(values, value) >= majorityOf(nodeCount))
}

function countOf<T>(values: readonly T[], target: T): number {
  let count = 0
  for (const value of values) if (value === target) count++
  return count
}
