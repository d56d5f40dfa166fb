import type { HolderState, ListQuery, LockPage, LockState } from '../../core/contract/engine.ts'
import type { Executor } from './executor.ts'
import { escapeText, FIELD_SEPARATOR, joinFields, unescapeText } from './protocol.ts'

/** The JSON that `inspect_1` returns. */
interface InspectReply extends Omit<LockState, 'name' | 'holders'> {
  readonly holders: readonly (Omit<HolderState, 'ours' | 'ttlMs' | 'heldMs'> & {
    readonly ttlUs: number
    readonly heldUs: number
  })[]
}

export async function inspectLock(executor: Executor, name: string): Promise<LockState | null> {
  const task = { operation: 'inspect', lock: name }
  const reply = await executor.call(task, 'inspect', escapeText(name))
  if (reply === '') return null
  const { holders, waiters, ...lock } = JSON.parse(reply) as InspectReply
  // During a pause, the last holder is a placeholder for older clients.
  const realHolders = lock.recovery === undefined ? holders : holders.slice(0, -1)
  return {
    name,
    ...lock,
    holders: realHolders.map(({ ttlUs, heldUs, about, ...holder }) => ({
      ...holder,
      ours: true,
      about: unescapeText(about),
      ttlMs: ttlUs / 1000,
      heldMs: heldUs / 1000,
    })),
    waiters: waiters.map((waiter) => ({ ...waiter, about: unescapeText(waiter.about) })),
  }
}

export async function listLocks(executor: Executor, query: ListQuery): Promise<LockPage> {
  const { prefix, cursor = '', limit } = query
  const request = joinFields([escapeText(prefix), escapeText(cursor), limit])
  const reply = await executor.call({ operation: 'list', lock: undefined }, 'list', request)
  const [next = '', ...names] = reply.split(FIELD_SEPARATOR).map(unescapeText)
  return next === '' ? { names } : { names, cursor: next }
}
