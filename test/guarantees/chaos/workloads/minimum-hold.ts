import { groupBy, operationsOf } from '../queries.ts'
import type { Workload } from '../workload.ts'

/** Below the TTL, so that a recovery pause protects it. */
const MIN_HOLD_MS = 3000
/** Covers the slewing of the server's wall clock. */
const MARGIN_MS = 100

/** Each process has a mutex of its own, so that engines take their paths for an uncontended lock. */
export const workload: Workload = {
  draw: () => ({ ttlMs: 10_000 }),

  run(client, { ttlMs }) {
    const name = `${client.id}:${client.settings.id}`
    const mutex = client.holdfast.mutex(name, { ttlMs })
    const attempt = (minHoldMs: number): Promise<void> =>
      client.call(
        'tryRun',
        name,
        async (call) =>
          (await mutex.tryRun((lease) => call.hold(lease, { ttlMs }, 0), { minHoldMs })).ran,
        minHoldMs,
      )
    return client.repeat(async () => {
      // The first call shows the engine that the lock is free, and the last must be refused.
      for (const minHoldMs of [0, MIN_HOLD_MS, 0]) await attempt(minHoldMs)
      await client.sleep(MIN_HOLD_MS)
    })
  },

  *check(history, id) {
    const calls = new Set(operationsOf(history, id))
    const own = history.leases.filter(({ operation }) => calls.has(operation))
    for (const [lock, leases] of groupBy(own, (lease) => lease.lock)) {
      for (const [index, { operation, ttlMs, from: to }] of leases.slice(1).entries()) {
        const victim = leases[index]!
        // The hold began after its request, and the next grant came before its work. A stall can
        // only lengthen the time between those two.
        const { invokedAt: from, input: minHoldMs } = victim.operation
        if (to >= from + Number(minHoldMs) - MARGIN_MS) continue
        const message = `${operation.id} ran during the minimum hold of ${victim.operation.id}`
        yield { check: 'repeat', message, lock, ttlMs, victim, from, to }
      }
    }
  },
}
