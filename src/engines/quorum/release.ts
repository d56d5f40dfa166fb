import type { EntryStatus, QueueEntry, ReleaseOptions } from '../../core/contract/engine.ts'
import type { QuorumContext } from './context.ts'
import { noQuorumError } from './errors.ts'
import type { EntryRecord } from './records/entry-record.ts'
import type { Node } from './voting/node.ts'
import { resultOf } from './voting/replies.ts'
import { startRound } from './voting/round.ts'

/** Releases on all nodes and resolves once a majority agrees. Failures retry in the background. */
export async function release(
  context: QuorumContext,
  entry: QueueEntry,
  record: EntryRecord | undefined,
  options: ReleaseOptions,
): Promise<boolean> {
  const { nodes, majority, cleaner } = context
  const previousState = record?.state
  const nodeEntry = record === undefined ? entry : { ...entry, identity: record.entry.identity }
  record?.end()
  const round = startRound(
    nodes,
    context,
    ({ engine }) => engine.release(nodeEntry, options),
    (replies, isFinal): boolean | undefined => {
      // Callers inspect the lock right after a forced release, so that waits for every node.
      if (options.force === true && !isFinal) return undefined
      const released = replies.filter((reply) => resultOf(reply) === true).length
      if (released >= majority) return true
      const absent = replies.filter((reply) => resultOf(reply) === false).length
      // The lease was already lost, even if a minority still had it.
      if (previousState === 'held' && absent >= majority) return false
      if (!isFinal) return undefined
      if (released + absent >= majority) return released > 0 || previousState === 'waiting'
      const details = { operation: 'release', outcome: 'unknown', lock: entry.name } as const
      throw noQuorumError(context, details, replies, (wasFound) => ({
        vote: wasFound ? 'granted' : 'absent',
      }))
    },
  )
  for (const node of nodes) {
    const request = round.requests[node.index] as Promise<boolean>
    request.catch(() => void cleaner.release(node, nodeEntry))
    if (record === undefined) continue
    for (const claim of claimsInFlight(record, node)) {
      // A release that found nothing may have overtaken the claim, which could still be granted.
      const releaseAgain = (wasFound: boolean): void => {
        if (!wasFound) void cleaner.release(node, nodeEntry, claim)
      }
      request.then(releaseAgain, () => undefined)
    }
  }
  return await round.decision
}

function claimsInFlight({ round, repairs }: EntryRecord, node: Node): Promise<EntryStatus>[] {
  const claim = round?.isPending(node.index) ? round.requests[node.index] : undefined
  return [claim, repairs.get(node)].filter((request) => request !== undefined)
}
