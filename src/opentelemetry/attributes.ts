import type { Attributes } from '@opentelemetry/api'
import {
  type ErrorCode,
  HoldfastError,
  LeaseLostError,
  type LossReason,
} from '../core/contract/errors.ts'

/** Low-cardinality attributes, for spans and metrics. */
export const ENGINE = 'holdfast.engine'
const KIND = 'holdfast.lock.kind'
const NAME = 'holdfast.lock.name'
export const ACQUIRE_OUTCOME = 'holdfast.acquire.outcome'
export const HOLD_OUTCOME = 'holdfast.hold.outcome'
export const RENEWAL_OUTCOME = 'holdfast.renewal.outcome'
const JOB_NAME = 'holdfast.job.name'
export const JOB_OUTCOME = 'holdfast.job.outcome'
export const SKIP_REASON = 'holdfast.skip.reason'
export const RECOVERY_SCOPE = 'holdfast.recovery.scope'
const LOSS_REASON = 'holdfast.loss.reason'
const ERROR_TYPE = 'error.type'

/** High-cardinality attributes, for spans only. */
export const PERMITS = 'holdfast.lease.permits'
export const FENCE = 'holdfast.lease.fence'
export const WAITED = 'holdfast.wait.duration'
export const RECOVERY_REMAINING = 'holdfast.recovery.remaining'
export const JOINED_AHEAD = 'holdfast.line.joined_ahead'
export const AHEAD = 'holdfast.line.ahead'

export function lockAttributes(engine: string, kind: string, name: string | undefined): Attributes {
  return { [ENGINE]: engine, [KIND]: kind, ...(name === undefined ? {} : { [NAME]: name }) }
}

export function jobAttributes(engine: string, name: string | undefined): Attributes {
  return { [ENGINE]: engine, ...(name === undefined ? {} : { [JOB_NAME]: name }) }
}

export function lossAttributes(reason: LossReason): Attributes {
  return { [ERROR_TYPE]: 'HOLDFAST_LEASE_LOST' satisfies ErrorCode, [LOSS_REASON]: reason }
}

/** Empty unless the error is a `HoldfastError`, so abort reasons are not recorded. */
export function errorAttributes(error: unknown): Attributes {
  if (!(error instanceof HoldfastError)) return {}
  if (error instanceof LeaseLostError) return lossAttributes(error.reason)
  return { [ERROR_TYPE]: error.code }
}
