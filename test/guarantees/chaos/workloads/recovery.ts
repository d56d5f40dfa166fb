import type { Recovery } from 'holdfast'
import { hasRelease, operationsOf, spanOf } from '../queries.ts'
import type { Workload } from '../workload.ts'

/** An operator watches the recovery pause, which must be no longer than documented. */
export const workload: Workload = {
  draw: () => ({ ttlMs: 10_000 }),

  run: (client) =>
    client.repeat(() => client.call('recovery', client.id, () => client.holdfast.recovery()), {
      pauseMs: 4000,
    }),

  *check(history, id) {
    const { topology, workloads } = history.plan
    // Redis reports the pause for the default TTL. SQL servers wait for the longest up to 60 s.
    const ttls = workloads.map(({ options }) => options.ttlMs).filter((ms) => ms <= 60_000)
    const limitMs = Math.max(
      10_000,
      ...(['postgres', 'mysql', 'mariadb'].includes(topology) ? ttls : []),
    )
    for (const operation of operationsOf<unknown, Recovery | null>(history, id)) {
      const { scope, remainingMs = 0 } = operation.output ?? {}
      const { from, to } = spanOf(operation)
      if (scope !== 'server' || remainingMs <= limitMs) continue
      // Earlier versions announce their TTLs, which then extend the pause.
      if (hasRelease(history, { from: 0, to })) continue
      const message = `the recovery pause has ${remainingMs} ms left, above ${limitMs} ms`
      yield { check: 'false report', message, lock: id, from, to }
    }
  },
}
