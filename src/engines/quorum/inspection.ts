import type {
  HolderState,
  InspectOptions,
  ListQuery,
  LockPage,
  LockState,
} from '../../core/contract/engine.ts'
import type { QuorumContext } from './context.ts'
import { readError } from './errors.ts'
import { majorityRecovery, withRecovery } from './recovery.ts'
import { countOk, resultOf } from './voting/replies.ts'
import { collectReplies } from './voting/round.ts'
import { majorityDeadline, majorityValue } from './voting/tally.ts'

/** Reports the majority's holder and the longest queue, or with `options` all queues. */
export async function inspectLock(
  context: QuorumContext,
  name: string,
  options?: InspectOptions,
): Promise<LockState | null> {
  const { nodes, majority } = context
  const replies = await collectReplies(nodes, context, ({ engine }) =>
    engine.inspect(name, options),
  )
  const okCount = countOk(replies)
  if (okCount < majority) throw readError(context, 'inspect', replies, name)
  const states = replies.flatMap((reply) => resultOf(reply) ?? [])
  if (states.length === 0) return null
  // A paused node still counts for the holder that it lists.
  const pauseOf = (state: LockState | null) => (state?.holders.length ? null : state?.recovery)
  const recovery = majorityRecovery(replies, pauseOf)
  const pausedCount = states.filter(pauseOf).length
  const holder = recovery
    ? undefined
    : majorityHolder(context, states, nodes.length - okCount + pausedCount)
  // A node that reports only a pause does not know the lock's kind.
  const longest = states.reduce((max, state) => {
    const isTieWithPaused = state.waiting === max.waiting && Boolean(pauseOf(max))
    return state.waiting > max.waiting || isTieWithPaused ? state : max
  })
  if (holder === undefined && longest.waiting === 0 && recovery === undefined) return null
  const queue = options && mergeQueues(states, holder, options)
  return withRecovery(
    { ...longest, ...queue, holders: holder === undefined ? [] : [holder] },
    recovery,
  )
}

/** Each waiter queues on one node, and after an outage they may not all use the same one. */
function mergeQueues(
  states: readonly LockState[],
  holder: HolderState | undefined,
  { maxWaiters }: InspectOptions,
): Pick<LockState, 'waiters' | 'waiting'> {
  const listed = states.flatMap(({ waiters }) => waiters)
  const distinct = new Map(listed.map((waiter) => [waiter.identity, waiter]))
  // An entry that won without its queue node is briefly still queued there.
  if (holder !== undefined) distinct.delete(holder.identity)
  const unlisted = states.reduce((sum, { waiting }) => sum + waiting, 0) - listed.length
  const waiters = [...distinct.values()].sort((a, b) => (b.waitedMs ?? 0) - (a.waitedMs ?? 0))
  return { waiters: waiters.slice(0, maxWaiters), waiting: distinct.size + unlisted }
}

/** Unresponsive and paused nodes count towards the holder, because they may have granted it. */
function majorityHolder(
  { nodes, majority }: QuorumContext,
  states: readonly LockState[],
  missingCount: number,
): HolderState | undefined {
  const candidates = states.flatMap(({ holders }) => holders.slice(0, 1))
  for (const holder of candidates) {
    const copies = candidates.filter(({ identity }) => identity === holder.identity)
    if (copies.length + missingCount < majority) continue
    const fences = copies.map(({ fence }) => fence)
    const ttls = copies.map(({ ttlMs }) => ttlMs)
    const assumedTtls = Array<number>(missingCount).fill(Math.max(...ttls))
    return {
      ...holder,
      fence: majorityValue(fences, nodes.length) ?? Math.max(...fences),
      ttlMs: majorityDeadline([...ttls, ...assumedTtls], nodes.length),
      heldMs: Math.max(...copies.map(({ heldMs }) => heldMs)),
    }
  }
  return undefined
}

/**
 * Pages through one node after another, until the scanned nodes overlap every possible majority.
 * Returns only the names that a majority holds.
 */
export async function listLocks(context: QuorumContext, query: ListQuery): Promise<LockPage> {
  const { nodes, majority } = context
  const requiredScans = nodes.length - majority + 1
  const { index, scans, nodeCursor } = parseCursor(query.cursor)
  const node = nodes[index]
  if (node === undefined) return { names: [] }
  const { prefix, limit } = query
  const [reply] = await collectReplies([node], context, ({ engine }) =>
    engine.list({ prefix, limit, ...(nodeCursor === undefined ? {} : { cursor: nodeCursor }) }),
  )
  if (reply?.state !== 'ok') {
    const canSkipNode = scans + nodes.length - (index + 1) >= requiredScans
    if (canSkipNode) return { names: [], cursor: `${index + 1} ${scans}` }
    const late = { state: 'late' } as const
    const replies = nodes.map((other) => (other === node && reply ? reply : late))
    throw readError(context, 'list', replies)
  }
  const page = reply.value
  const states = await Promise.all(page.names.map((name) => inspectLock(context, name)))
  const names = page.names.filter((_, position) => (states[position]?.holders.length ?? 0) > 0)
  if (page.cursor !== undefined) return { names, cursor: `${index} ${scans} ${page.cursor}` }
  return scans + 1 >= requiredScans ? { names } : { names, cursor: `${index + 1} ${scans + 1}` }
}

/** The format is `<node index> <completed scans>[ <that node's cursor>]`. */
function parseCursor(cursor = '') {
  const [, index = 0, scans = 0, nodeCursor] = /^(\d+) (\d+)(?: (.*))?$/s.exec(cursor) ?? []
  return { index: Number(index), scans: Number(scans), nodeCursor }
}
