import type { Clock } from '../../../../core/contract/clock.ts'
import { waitAtMost } from '../../../../core/timing/timeout.ts'
import type { DatabaseReading } from '../base/client-database.ts'

/** A client that is blocked or reconnecting must not delay a call for long. */
export const MAX_WAIT_MS = 500

/** How to ask a client whose library keeps the selected database private. */
interface DatabaseQuery {
  readonly used: number
  /** Sends CLIENT INFO. Until the reply, it may set `selected` from the library's own record. */
  send(reading: DatabaseReading): Promise<unknown>
  /** Asked once the request has settled, even if it failed. */
  isFinal(): boolean
}

/** All engines share a client's request, so that requests cannot pile up while it is blocked. */
const pending = new WeakMap<object, DatabaseReading>()

export function isBeingQueried(client: object): boolean {
  return pending.has(client)
}

export function queryDatabase(client: object, clock: Clock, query: DatabaseQuery): DatabaseReading {
  const shared = pending.get(client)
  if (shared !== undefined) return shared
  const reading: DatabaseReading = { used: query.used, selected: undefined, isFinal: false }
  const settled = complete(reading, query).finally(() => pending.delete(client))
  reading.waited = waitAtMost(clock, settled, MAX_WAIT_MS)
  pending.set(client, reading)
  return reading
}

async function complete(reading: DatabaseReading, query: DatabaseQuery): Promise<void> {
  const reply = await query.send(reading).catch(() => '')
  // A client's name can contain "db=", but no space.
  const database = / db=(\d+)/.exec(String(reply))?.[1]
  if (database !== undefined) reading.selected = Number(database)
  reading.isFinal = query.isFinal()
}
