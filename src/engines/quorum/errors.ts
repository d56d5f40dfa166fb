import { type EngineFailure, type NodeVote, QuorumError } from '../../core/contract/errors.ts'
import type { QuorumContext } from './context.ts'
import { findShapeError } from './voting/replies.ts'
import type { NodeReply } from './voting/round.ts'

type Vote = Omit<NodeVote, 'node'>

/** Reports that too few nodes replied. `toVote` describes the replies that did arrive. */
export function noQuorumError<T>(
  { nodes, majority }: QuorumContext,
  details: Pick<EngineFailure, 'operation' | 'outcome' | 'lock'>,
  replies: readonly NodeReply<T>[],
  toVote: (value: T) => Vote,
): QuorumError {
  const votes = nodes.map(({ name: node, index }): NodeVote => {
    const reply = replies[index]
    if (reply?.state === 'ok') return { node, ...toVote(reply.value) }
    if (reply?.state === 'failed') return { node, ...failedVote(reply.error) }
    return { node, vote: 'late' }
  })
  const failure = replies.find((reply) => reply.state === 'failed')
  const cause = failure && { cause: failure.error }
  return new QuorumError({ engine: 'quorum', ...details, ...cause }, votes, majority)
}

export function failedVote(error: unknown): Vote {
  return { vote: 'failed', error: error instanceof Error ? error.message : String(error) }
}

/** The error for a read-only operation that too few nodes completed. */
export function readError(
  context: QuorumContext,
  operation: 'inspect' | 'list' | 'diagnose' | 'recovery',
  replies: readonly NodeReply<unknown>[],
  lock?: string,
): Error {
  const details = { operation, outcome: 'none', lock } as const
  return (
    findShapeError(replies) ?? noQuorumError(context, details, replies, () => ({ vote: 'absent' }))
  )
}
