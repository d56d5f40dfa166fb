import type { EntryStatus, QueueEntry } from '../contract/engine.ts'
import { type Keeping, trustedUntil } from '../lease/keep-alive.ts'
import { Lease } from '../lease/lease.ts'
import type { Runtime } from '../lease/runtime.ts'

/**
 * Takes over a lease that was taken under the identity of this place by another process, by another
 * program, or in another life of this one, and renews it for the place's ttl. Resolves to `null`
 * when that identity does not hold the lock. Rejects with `EngineError` when there is no answer.
 */
export async function adopt(
  core: Runtime,
  place: QueueEntry,
  keeping: Keeping,
): Promise<Lease | null> {
  core.assertOpen(place.name)
  const standing = await core.withRetry(async (): Promise<EntryStatus> => {
    const [standing] = await core.engine.renew([place])
    if (standing?.state === 'unknown') throw standing.error
    return standing ?? { state: 'absent' }
  })
  if (standing.state !== 'held') return null
  const until = trustedUntil(standing, place.ttlMs)
  if (until <= core.clock.now()) return null
  return new Lease(core, { place, fence: standing.fence, until }, keeping)
}
