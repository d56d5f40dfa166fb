import { createClaim } from '../../core/acquire/claim.ts'
import type {
  EntryStatus,
  QueueEntry,
  StatusListener,
  Unknown,
} from '../../core/contract/engine.ts'
import { renewalTimeoutMs } from '../shared/timeouts.ts'
import type { QuorumContext } from './context.ts'
import { failedVote, noQuorumError } from './errors.ts'
import type { EntryRecord } from './records/entry-record.ts'
import type { Node } from './voting/node.ts'
import { NodeMap } from './voting/node-map.ts'
import { resultOf } from './voting/replies.ts'
import { collectReplies, type NodeReply, type RoundOptions, startRound } from './voting/round.ts'
import { decideRenewal, majorityDeadline, majorityValue, type RenewalVote } from './voting/tally.ts'

export interface LeaseToRenew {
  readonly entry: QueueEntry
  /** Missing if the lease was acquired elsewhere and adopted. */
  readonly record: EntryRecord | undefined
}

type Status = EntryStatus | Unknown
type BatchReplies = readonly NodeReply<readonly Status[]>[]

/** One lease within a batch. */
interface Renewal extends LeaseToRenew {
  readonly index: number
  /** The entry as sent: with the identity that the nodes know, and the token they should have. */
  readonly nodeEntry: QueueEntry
  /** The rollbacks that were unconfirmed when the batch was sent. */
  readonly rollbacks: NodeMap<unknown> | undefined
  status: Status | undefined
}

/**
 * Renews a batch of leases with one request per node. Each status is reported as soon as a majority
 * decides it, so that a lease that needs a slow node's vote does not endanger the others.
 */
export async function renewLeases(
  context: QuorumContext,
  leases: readonly LeaseToRenew[],
  onStatus?: StatusListener,
): Promise<readonly Status[]> {
  const { clock, nodes } = context
  for (const { record } of leases) record?.expireRollbacks(clock.now())
  const renewals = leases.map(toRenewal)
  const entries = renewals.map(({ nodeEntry }) => nodeEntry)

  // Collected apart from the round, because confirmations after its timeout still extend a lease.
  const confirmations = nodes.map(() => ({ state: 'ok' as const, value: [] as Status[] }))
  const confirm = (node: Node, index: number, nodeStatus: Status): void => {
    const confirmed = confirmations[node.index]
    const renewal = renewals[index]
    if (nodeStatus.state !== 'held' || !confirmed || renewal?.record?.state !== 'held') return
    confirmed.value[index] = nodeStatus
    if (renewal.status?.state !== 'unknown') return
    const status = applyVotes(context, renewal, confirmations, false)
    if (status?.state !== 'held') return
    renewal.status = status
    onStatus?.(index, status)
  }

  const round = startRound(
    nodes,
    roundOptions(context, entries),
    async (node) => {
      const reply = await node.engine.renew(entries, (index, status) =>
        confirm(node, index, status),
      )
      for (const [index, status] of reply.entries()) confirm(node, index, status)
      return reply
    },
    (replies, isFinal) => {
      for (const renewal of renewals) {
        if (renewal.status !== undefined) continue
        renewal.status = applyVotes(context, renewal, replies, isFinal)
        if (renewal.status !== undefined) onStatus?.(renewal.index, renewal.status)
      }
      return renewals.every(isDecided) ? renewals.map(({ status }) => status) : undefined
    },
  )
  const statuses = await round.decision

  // Repair only after the decision, so that a lease that the majority lost is never restored.
  for (const node of nodes) {
    const repairMissing = (reply: readonly Status[]): void => {
      for (const renewal of renewals) {
        const isMissing = reply[renewal.index]?.state === 'absent'
        if (isMissing && statuses[renewal.index]?.state === 'held') repair(context, node, renewal)
      }
    }
    round.requests[node.index]?.then(repairMissing).catch(() => undefined)
  }
  return statuses
}

/** Renews a waiter on its queue node only. Resolves to `undefined` without a usable reply. */
export async function renewWaiter(
  context: QuorumContext,
  node: Node,
  entry: QueueEntry,
): Promise<EntryStatus | undefined> {
  const options = roundOptions(context, [entry])
  const [reply] = await collectReplies([node], options, ({ engine }) => engine.renew([entry]))
  const status = resultOf(reply)?.[0]
  return status?.state === 'unknown' ? undefined : status
}

function roundOptions(context: QuorumContext, entries: readonly QueueEntry[]): RoundOptions {
  const nodeTimeoutMs = Math.min(context.nodeTimeoutMs, renewalTimeoutMs(entries))
  return { clock: context.clock, nodeTimeoutMs }
}

function toRenewal({ entry, record }: LeaseToRenew, index: number): Renewal {
  const fence = Math.max(record?.fence ?? 0, entry.fence ?? 0)
  const nodeEntry = record ? { ...entry, identity: record.entry.identity, fence } : entry
  const rollbacks = record && record.rollbacks.size > 0 ? new NodeMap(record.rollbacks) : undefined
  return { index, entry, nodeEntry, record, rollbacks, status: undefined }
}

function isDecided(renewal: Renewal): renewal is Renewal & { status: Status } {
  return renewal.status !== undefined
}

/** Decides a lease's status and updates its record. Returns `undefined` if it needs more votes. */
function applyVotes(
  context: QuorumContext,
  renewal: Renewal,
  replies: BatchReplies,
  isFinal: boolean,
): Status | undefined {
  const { nodes, cleaner } = context
  const { index, nodeEntry, record } = renewal
  const votes = nodes.map((node) => voteOf(node, renewal, replies))
  const decision = decideRenewal(votes)
  if (decision === 'pending' && !isFinal) return undefined
  if (decision === 'absent') {
    if (record !== undefined && record.state !== 'ended') {
      // The loss is final, and the copies on a minority would only block other contenders.
      record.end()
      for (const node of nodes) cleaner.rollBack(node, record, record.repairs.get(node))
    }
    return { state: 'absent' }
  }
  if (decision !== 'held') return unknownStatus(context, renewal, replies)

  const grants = replies.flatMap((reply, nodeIndex) => {
    const status = resultOf(reply)?.[index]
    if (votes[nodeIndex] !== 'held' || status?.state !== 'held') return []
    return { fence: status.fence, deadline: (nodes[nodeIndex] as Node).deadlineOf(status) }
  })
  const deadlines = grants.map((grant) => grant.deadline)
  const deadline = majorityDeadline(deadlines, nodes.length)
  if (record === undefined) {
    const fences = grants.map((grant) => grant.fence)
    const fence = majorityValue(fences, nodes.length) ?? Math.max(...fences)
    return { state: 'held', fence, deadline }
  }
  record.fence = nodeEntry.fence ?? record.fence
  record.deadline = Math.max(record.deadline, deadline)
  return { state: 'held', fence: record.fence, deadline }
}

function voteOf(node: Node, renewal: Renewal, replies: BatchReplies): RenewalVote {
  const { index, entry, record, rollbacks } = renewal
  const reply = replies[node.index]
  if (reply?.state === 'pending') return 'pending'
  const status = resultOf(reply)?.[index]
  if (status === undefined || status.state === 'unknown') return 'unknown'
  if (status.state !== 'held') return 'absent'
  // A rollback in flight may have removed the lease right after the node confirmed it.
  if (rollbacks?.has(node) === true) return 'unknown'
  return status.fence >= Math.max(record?.fence ?? 0, entry.fence ?? 0) ? 'held' : 'unknown'
}

function unknownStatus(context: QuorumContext, renewal: Renewal, replies: BatchReplies): Unknown {
  const details = { operation: 'renew', outcome: 'unknown', lock: renewal.entry.name } as const
  const error = noQuorumError(context, details, replies, (statuses) => {
    const status = statuses[renewal.index]
    if (status?.state === 'unknown') return failedVote(status.error)
    return { vote: status?.state === 'held' ? 'granted' : 'absent' }
  })
  return { state: 'unknown', error }
}

/**
 * Restores a lease on a node that lacks it, for example after a restart without data. The node may
 * issue a larger fencing token; the holder keeps the one that the majority confirmed.
 */
function repair({ clock }: QuorumContext, node: Node, { entry, record }: Renewal): void {
  if (record?.state !== 'held' || clock.now() >= record.deadline) return
  if (record.repairs.has(node) || record.rollbacks.has(node)) return
  // `record.entry` is the original claim, whose `isOver` would now stop the request.
  const claim = createClaim(
    { ...entry, ...record.entry, ttlMs: entry.ttlMs },
    { wait: false, ticket: undefined, identity: record.entry.identity, fence: record.fence },
  )
  const request = node.call((engine) => engine.acquire(claim))
  record.repairs.set(node, request)
  const onSettled = () => record.repairs.delete(node)
  request.then(onSettled, onSettled)
}
