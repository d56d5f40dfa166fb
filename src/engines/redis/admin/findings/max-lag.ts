import type { Finding } from '../../../../core/contract/finding.ts'
import { type Coverage, REQUIRE_REPLICAS } from './server.ts'

/**
 * Redis measures a replica's lag in whole seconds, once a second, so a primary accepts writes for
 * up to 2 s longer than `min-replicas-max-lag`. Failure detection can also start 1 s before the
 * failure, at the last reply to a ping.
 */
const MARGIN_MS = 3000

/** A setting is `undefined` if it could not be read. */
export interface FailoverTiming {
  readonly maxLagSeconds: number | undefined
  /** The name of the setting that says when a primary counts as failed. */
  readonly setting: string
  readonly detectionMs: number | undefined
}

/** An isolated primary must stop granting before its successor starts the recovery pause. */
export function maxLagFindings(
  { maxLagSeconds, setting, detectionMs }: FailoverTiming,
  coverage: Coverage,
): Finding[] {
  const severity = coverage === 'accepted' ? 'note' : 'warning'
  const endangers =
    'A primary that is cut off may still grant locks after a replica is promoted, ' +
    'which allows two holders at once.'
  if (maxLagSeconds === undefined || detectionMs === undefined) {
    const seen = `${maxLagSeconds === undefined ? 'min-replicas-max-lag' : setting} cannot be read.`
    const advice = `Allow CONFIG GET on the servers and SENTINEL MASTER on any Sentinels, or ${REQUIRE_REPLICAS}`
    return [{ code: 'not-checked', severity, seen, endangers, advice }]
  }
  if (maxLagSeconds * 1000 + MARGIN_MS <= detectionMs) return []
  const seen = `min-replicas-max-lag is ${maxLagSeconds} s, and ${setting} is ${detectionMs} ms.`
  const advice =
    `Keep ${setting} at least ${MARGIN_MS / 1000} s above that lag. Too short a lag rejects the ` +
    "application's writes, so follow holdfast/docs/engines/redis.md#stop-an-isolated-primary"
  return [{ code: 'second-primary', severity, seen, endangers, advice }]
}
