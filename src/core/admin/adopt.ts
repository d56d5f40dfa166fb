import type { EntryStatus, QueueEntry } from '../contract/engine.ts'
import { type HoldPolicy, safeDeadline } from '../lease/keep-alive.ts'
import { Lease } from '../lease/lease.ts'
import type { Runtime } from '../lease/runtime.ts'

/**
 * Takes over and renews a lease that was acquired under this entry's identity, possibly by another
 * process. Resolves to `null` if the identity does not hold the lock. Rejects with `EngineError`.
 */
export async function adopt(
  runtime: Runtime,
  entry: QueueEntry,
  policy: HoldPolicy,
): Promise<Lease | null> {
  runtime.assertOpen(entry.name)
  const status = await renewEntry(runtime, entry)
  if (status.state !== 'held') return null
  const validUntil = safeDeadline(status, entry.ttlMs)
  if (validUntil <= runtime.clock.now()) return null
  return new Lease(runtime, { entry, fence: status.fence, validUntil }, policy)
}

/** Renews an entry that the scheduler does not track, with retries. */
export async function renewEntry(runtime: Runtime, entry: QueueEntry): Promise<EntryStatus> {
  return await runtime.requests.withRetry(
    async (): Promise<EntryStatus> => {
      const [status] = await runtime.engine.renew([entry])
      if (status?.state === 'unknown') throw status.error
      return status ?? { state: 'absent' }
    },
    { operation: 'renew', lock: entry.name },
  )
}
