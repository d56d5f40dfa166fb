import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import { checkInteger, checkObject, parseDuration } from '../../../core/options/validation.ts'
import { warn } from '../../../system/warnings.ts'

/** Requires replicas to confirm a grant before it is reported. */
export interface ReplicaOptions {
  /** Number of replicas that must confirm: 1 to 100. */
  readonly min: number
  /**
   * How long to wait for the replicas: 1 to `commandTimeoutMs` - 1. Default: 200. If they do not
   * respond, a write can also spend this long queued behind an earlier one.
   */
  readonly timeoutMs?: number | undefined
}

export interface ReplicaSettings {
  readonly min: number
  readonly timeoutMs: number
}

const OPTION_NAMES = optionNames<ReplicaOptions>('replicas', { min: true, timeoutMs: true })

const MAX_REPLICAS = 100
const DEFAULT_TIMEOUT_MS = 200

export function resolveReplicaOptions(
  options: ReplicaOptions,
  commandTimeoutMs: number,
): ReplicaSettings {
  checkObject('replicas', options)
  checkOptionNames(options, OPTION_NAMES, warn)
  const { min, timeoutMs = Math.min(DEFAULT_TIMEOUT_MS, commandTimeoutMs - 1) } = options
  checkInteger('replicas.min', min, 1, MAX_REPLICAS)
  // A write queued behind a WAIT must still be sent before its command timeout.
  return { min, timeoutMs: parseDuration('replicas.timeoutMs', timeoutMs, 1, commandTimeoutMs - 1) }
}
