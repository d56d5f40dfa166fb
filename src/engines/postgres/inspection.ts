import type {
  HolderState,
  InspectOptions,
  ListQuery,
  LockPage,
  LockState,
  WaiterState,
} from '../../core/contract/engine.ts'
import { waiterDetails } from '../shared/waiter-details.ts'
import type { PostgresTask } from './errors.ts'
import type { Executor } from './executor.ts'
import { escapeText, FIELD_SEPARATOR, joinFields, unescapeText } from './protocol.ts'

/** The JSON that `inspect_1` returns. */
interface InspectReply extends Omit<LockState, 'name' | 'holders' | 'waiters'> {
  /** Schemas before version 3 have no tickets and always list 100 waiters. */
  readonly waiters: readonly (WaiterState & { readonly ticket?: number; readonly nowUs?: number })[]
  readonly holders: readonly (Omit<HolderState, 'ours' | 'ttlMs' | 'heldMs'> & {
    readonly ttlUs: number
    readonly heldUs: number
  })[]
}

/** `inspect` calls `inspect_1`. */
export async function inspectLock(
  inspect: (task: PostgresTask, argument: string) => Promise<string>,
  name: string,
  options?: InspectOptions,
): Promise<LockState | null> {
  const task = { operation: 'inspect', lock: name }
  const read = async (...limit: number[]): Promise<InspectReply | null> => {
    const text = await inspect(task, joinFields([escapeText(name), ...limit]))
    return text === '' ? null : (JSON.parse(text) as InspectReply)
  }
  let reply = await read()
  // An older schema would read the limit as part of the name, so the first request omits it.
  if (options && reply?.waiters[0]?.ticket !== undefined) {
    const wanted = Math.min(reply.waiting, options.maxWaiters)
    if (reply.waiters.length < wanted) reply = await read(options.maxWaiters)
  }
  if (reply === null) return null
  const { holders, waiters, ...lock } = reply
  // During a pause, the last holder is a placeholder, which version 0.11.0 drops too.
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
    waiters: waiters
      .slice(0, options?.maxWaiters)
      .map(({ identity, permits, about, ticket = 0, nowUs = 0, capacity }) => ({
        identity,
        permits,
        about: unescapeText(about),
        ...(options && waiterDetails(ticket, nowUs, capacity, lock.capacity)),
      })),
  }
}

export async function listLocks(executor: Executor, query: ListQuery): Promise<LockPage> {
  const { prefix, cursor = '', limit } = query
  const request = joinFields([escapeText(prefix), escapeText(cursor), limit])
  const reply = await executor.call({ operation: 'list', lock: undefined }, 'list', request)
  const [next = '', ...names] = reply.split(FIELD_SEPARATOR).map(unescapeText)
  return next === '' ? { names } : { names, cursor: next }
}
