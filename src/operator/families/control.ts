/** Carries out the actions on a family. */
import type { RetryDetails, RetryProgress } from '../../core/families/retry.ts'
import type { Holdfast, RetryFamilyOptions } from '../../index.ts'
import {
  type DeferralAction,
  type DeferralStatus,
  describeDeferral,
  type FamilyRerun,
} from '../actions/families.ts'
import type { JobActionReply } from '../actions/jobs.ts'
import { readDeferral } from './state.ts'

/** With `ifRevision`, it changes nothing if the family has been deferred or resumed since then. */
export async function changeDeferral(
  holdfast: Holdfast,
  action: DeferralAction,
  name: string,
  ifRevision: number | undefined,
): Promise<{ status: DeferralStatus; reply: JobActionReply }> {
  const defers = action === 'defer-family'
  const { status } = await holdfast.setDeferredIf(name, defers, ifRevision)
  const isDone = status === 'changed' || status === 'unchanged'
  const outcome = isDone ? 'done' : 'refused'
  const message = describeDeferral(action, status)
  return { status, reply: { outcome, message } }
}

interface RerunOptions extends RetryFamilyOptions, Omit<RetryDetails, 'sparesReturned'> {
  /** Called after each batch. To stop there, it returns `false`. */
  readonly onProgress: (progress: RetryProgress) => boolean
}

const NO_PROGRESS = {
  jobs: 0,
  requested: 0,
  skipped: 0,
  running: 0,
  checked: 0,
  total: 0,
  last: '',
}

export async function rerunFamily(
  holdfast: Holdfast,
  name: string,
  { after, requestId, onProgress, ...options }: RerunOptions,
): Promise<FamilyRerun> {
  let progress: RetryProgress = NO_PROGRESS
  // Reports suggest this rerun, so it must not repeat work that may be complete.
  const details = { after, requestId, sparesReturned: true }
  for await (progress of holdfast.retryFamilyInBatches(name, options, details)) {
    if (!onProgress(progress)) break
  }
  const { last, ...counts } = progress
  return {
    ...counts,
    after: counts.checked < counts.total ? last : undefined,
    isDeferred: (await readDeferral(holdfast, name)).deferredMs !== undefined,
  }
}
