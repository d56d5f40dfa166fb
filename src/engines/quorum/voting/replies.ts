import type { EntryStatus, Held, Occupant } from '../../../core/contract/engine.ts'
import { EngineError, ShapeError } from '../../../core/contract/errors.ts'
import type { NodeReply } from './round.ts'
import { type GrantVote, majorityOf } from './tally.ts'

export type StatusReplies = readonly NodeReply<EntryStatus>[]

export function resultOf<T>(reply: NodeReply<T> | undefined): T | undefined {
  return reply?.state === 'ok' ? reply.value : undefined
}

export function grantOf(reply: NodeReply<EntryStatus> | undefined): Held | undefined {
  const status = resultOf(reply)
  return status?.state === 'held' ? status : undefined
}

export function occupantOf(reply: NodeReply<EntryStatus> | undefined): Occupant | undefined {
  const status = resultOf(reply)
  return status?.state === 'held' ? undefined : status?.occupant
}

export function grantVotes(replies: StatusReplies): GrantVote[] {
  return replies.map((reply) =>
    reply.state === 'pending' ? 'pending' : (grantOf(reply)?.fence ?? 'no'),
  )
}

/** The other entry, if any, that holds the lock on a majority of all nodes. */
export function majorityOccupant(replies: StatusReplies): Occupant | undefined {
  const occupants = replies.flatMap((reply) => occupantOf(reply) ?? [])
  return occupants.find(
    ({ identity }) =>
      occupants.filter((other) => other.identity === identity).length >= majorityOf(replies.length),
  )
}

/** The occupant to report to the caller: the majority's, or else the first one seen. */
export function anyOccupant(replies: StatusReplies): { occupant?: Occupant } {
  const occupant = majorityOccupant(replies) ?? occupantOf(replies.find(occupantOf))
  return occupant === undefined ? {} : { occupant }
}

export function countOk(replies: readonly NodeReply<unknown>[]): number {
  return replies.filter(({ state }) => state === 'ok').length
}

/** Whether the request has no result but may have taken effect. */
export function isInDoubt(reply: NodeReply<unknown>): boolean {
  if (reply.state !== 'failed') return reply.state !== 'ok'
  return !(reply.error instanceof EngineError) || reply.error.outcome !== 'none'
}

export function findShapeError(replies: readonly NodeReply<unknown>[]): ShapeError | undefined {
  for (const reply of replies) {
    if (reply.state === 'failed' && reply.error instanceof ShapeError) return reply.error
  }
  return undefined
}
