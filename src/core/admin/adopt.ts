import { sleep } from '../contract/clock.ts'
import type { EntryStatus, QueueEntry } from '../contract/engine.ts'
import { type HoldPolicy, safeDeadline } from '../lease/keep-alive.ts'
import { Lease } from '../lease/lease.ts'
import type { Runtime } from '../runtime/runtime.ts'
import { abortable } from '../util/abort.ts'

const POLL_MS = 250

/**
 * Takes over and renews a lease that was acquired under this entry's identity, possibly by another
 * process. Resolves to `null` if the identity does not hold the lock, which it cannot tell before a
 * server-wide recovery pause has ended. Rejects with `EngineError`.
 */
export async function adopt(
  runtime: Runtime,
  entry: QueueEntry,
  policy: HoldPolicy,
): Promise<Lease | null> {
  runtime.assertOpen(entry.name)
  const status = await renewAfterRecovery(runtime, entry)
  if (status.state !== 'held') return null
  const validUntil = safeDeadline(status, entry.ttlMs)
  if (validUntil <= runtime.clock.now()) return null
  const lease = new Lease(runtime, { entry, fence: status.fence, validUntil }, policy)
  lease.keepAlive.bindContext()
  return lease
}

/** Keeps renewing the entry until a server-wide recovery pause has ended, or `deadline` passes. */
export async function renewAfterRecovery(
  runtime: Runtime,
  entry: QueueEntry,
  deadline: number = Number.POSITIVE_INFINITY,
  signal?: AbortSignal,
): Promise<EntryStatus> {
  for (;;) {
    const status = await abortable(signal, () => renewEntry(runtime, entry))
    const leftMs = deadline - runtime.clock.now()
    if (status.state === 'held' || status.recovery?.scope !== 'server') return status
    runtime.pauseWarnings.onDelay(entry.name, status.recovery)
    if (leftMs <= 0) return status
    await sleep(runtime.clock, Math.min(POLL_MS, leftMs), signal)
  }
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
