import { now } from '../history.ts'
import { isImpaired, operationsOf, spanOf } from '../queries.ts'
import type { Call } from '../worker/call.ts'
import type { Client } from '../worker/client.ts'
import type { Workload } from '../workload.ts'

/** Owners and ordinary leases compete for the same mutexes. */
export const workload: Workload = {
  needs: 'records',
  instances: 2,

  draw(random, { ttlsMs, index }) {
    // Owners meet most often on the single name of a short TTL.
    const ttlMs = index === 0 ? 3000 : random.pick([600_000, ...ttlsMs.filter((ms) => ms > 10_000)])
    return { ttlMs, isShared: ttlMs > 10_000 }
  },

  run(client, { ttlMs }) {
    const step = (): Promise<void> => {
      const name = client.lockName(ttlMs)
      if (client.random.chance(0.7))
        return client.call('own', name, (call) => own(client, call, ttlMs))
      const terms = { ttlMs: Math.min(ttlMs, 10_000) }
      return client.call('run', name, (call) =>
        client.holdfast
          .mutex(name, terms)
          .run((lease) => call.hold(lease, terms, client.workMs(ttlMs)), { timeoutMs: 3000 }),
      )
    }
    return client.repeat(step, { pauseMs: ttlMs > 10_000 ? 1000 : 500 })
  },

  *check(history, id) {
    for (const operation of operationsOf(history, id)) {
      if (operation.output !== 'disowned') continue
      const { lock, process } = operation
      // A forward step of the process's clock can end its leases early.
      const isExempt = isImpaired(history, process, spanOf(operation))
      const message = `${operation.id} could not extend its unexpired lock`
      yield { check: 'stale report', message, lock, process, isExempt, ...spanOf(operation) }
    }
  },
}

async function own(client: Client, call: Call, ttlMs: number): Promise<string | undefined> {
  const { holdfast, random, settings } = client
  const owner = settings.id
  const lock = holdfast.mutex(call.lock).ownedBy(owner)
  let sentAt = now()
  const grant = await (random.chance(0.6)
    ? lock.tryAcquire({ ttlMs })
    : lock.acquire({ ttlMs, timeoutMs: 3000 }))
  if (grant === null) return call.refuse()
  // The owner has no signal. It relies on the time that was reported.
  let validUntil = sentAt + grant.remainingMs
  const lease = {
    fence: grant.fence,
    get held() {
      return now() < validUntil
    },
  }
  await call.hold(lease, { ttlMs, owner, reusesGrant: true }, client.workMs(ttlMs))
  if (random.chance(0.3)) {
    sentAt = now()
    const extended = await lock.extend({ ttlMs, signal: AbortSignal.timeout(3000) }).catch(() => {})
    if (extended === null && lease.held) return 'disowned'
    if (extended?.fence === grant.fence) validUntil = sentAt + extended.remainingMs
    call.check(lease)
  }
  // At times the owner abandons a short lock, or acquires it again while it still has it.
  if (ttlMs <= 10_000 && random.chance(0.05)) return 'kept'
  return (await lock.release()) ? 'released' : 'ended'
}
