import type { Recovery } from '../../core/contract/engine.ts'
import type { QuorumContext } from './context.ts'
import { noQuorumError, readError } from './errors.ts'
import { countOk, resultOf } from './voting/replies.ts'
import { collectReplies, type NodeReply } from './voting/round.ts'
import { majorityOf } from './voting/tally.ts'

/**
 * The pause that must end before a majority can grant. There is none if a majority of the nodes
 * replied without a pause.
 */
export function majorityRecovery<T>(
  replies: readonly NodeReply<T>[],
  pauseOf: (value: T) => Recovery | null | undefined,
): Recovery | undefined {
  const pauses = replies.flatMap((reply) => (reply.state === 'ok' && pauseOf(reply.value)) || [])
  const needed = majorityOf(replies.length) - (countOk(replies) - pauses.length)
  return needed > 0 ? pauses.sort((a, b) => a.remainingMs - b.remainingMs)[needed - 1] : undefined
}

/** Replaces a single node's pause with that of the quorum. */
export function withRecovery<T extends { readonly recovery?: Recovery }>(
  value: T,
  recovery: Recovery | undefined,
): T {
  const { recovery: _nodePause, ...rest } = value
  return { ...rest, ...(recovery && { recovery }) } as T
}

export async function readRecovery(context: QuorumContext): Promise<Recovery | null> {
  const { nodes, majority } = context
  const replies = await collectReplies(
    nodes,
    context,
    async ({ engine }) => await engine.recovery?.(),
  )
  if (countOk(replies) < majority) throw readError(context, 'recovery', replies)
  const serverWide = majorityRecovery(replies, (pause) =>
    pause?.scope === 'server' ? pause : null,
  )
  if (serverWide !== undefined) return serverWide
  const partial = majorityRecovery(replies, (pause) => pause)
  return partial === undefined ? null : { ...partial, scope: 'lock' }
}

/** Succeeds if a majority replies, because those nodes are enough for a grant. */
export async function endRecovery(context: QuorumContext): Promise<boolean> {
  const { nodes, majority } = context
  const replies = await collectReplies(
    nodes,
    context,
    async ({ engine }) => await engine.endRecovery?.(),
  )
  if (countOk(replies) >= majority) return replies.some((reply) => resultOf(reply) === true)
  const details = { operation: 'endRecovery', outcome: 'unknown' } as const
  throw noQuorumError(context, details, replies, (ended) => ({
    vote: ended ? 'granted' : 'absent',
  }))
}
