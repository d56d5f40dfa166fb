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

/** The largest `int` of PostgreSQL. */
const MAX_INT = 2 ** 31 - 1

/** The JSON that `inspect_1` returns. */
interface InspectReply extends Omit<LockState, 'name' | 'holders' | 'waiters'> {
  readonly waiters: readonly (WaiterState & { readonly ticket: number; readonly nowUs: number })[]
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
  const limit = options ? [Math.min(options.maxWaiters, MAX_INT)] : []
  const text = await inspect(task, joinFields([escapeText(name), ...limit]))
  if (text === '') return null
  const { holders, waiters, ...lock } = JSON.parse(text) as InspectReply
  // During a pause, the last holder is the cooldown that represents it. See inspect.sql.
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
    waiters: waiters.map(({ identity, permits, about, ticket, nowUs, capacity }) => ({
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
