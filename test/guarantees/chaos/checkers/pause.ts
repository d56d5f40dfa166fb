import type { History } from '../history.ts'
import { earliestGrant, MAX_PAUSE_MS, MIN_PAUSE_MS, promisedPauseMs, SLEW_MS } from '../queries.ts'
import type { Checker } from '../violation.ts'

/** After a restart or failover, no call is granted before its recovery pause has passed. */
export const check: Checker = function* (history) {
  const { pause, topology } = history.plan
  // A Cluster pauses one shard, and the history does not say which locks that shard has.
  // A quorum keeps granting while one node is paused.
  if (pause === undefined || topology === 'cluster' || topology === 'quorum') return
  for (const from of history.pauses) {
    if (pause === 'longest TTL' && !hadDefaultLease(history, from)) continue
    for (const lease of history.leases) {
      const { operation, lock, ttlMs, reusesGrant, from: to } = lease
      // The time of the grant shows the server that made it.
      if (reusesGrant || Math.min(earliestGrant(history, lease), to) < from) continue
      const pauseMs = promisedPauseMs(history, ttlMs)
      if (to > from + pauseMs - SLEW_MS) continue
      const { id, process } = operation
      const message = `${id} was granted ${Math.round(to - from)} ms into a pause of ${pauseMs} ms`
      yield { check: 'pause', message, lock, process, ttlMs, from, to }
    }
  }
}

/** PostgreSQL pauses only for as long as a lease that it recently granted can still be valid. */
function hadDefaultLease({ leases, pauses }: History, at: number): boolean {
  // A holder can still rely on a lease that an earlier failure has lost.
  const since = Math.max(
    0,
    ...pauses.filter((each) => each < at).map((each) => each + MIN_PAUSE_MS),
  )
  return leases.some(
    ({ ttlMs, from, to }) =>
      ttlMs >= MIN_PAUSE_MS && ttlMs <= MAX_PAUSE_MS && since < from && from < at && to > at,
  )
}
