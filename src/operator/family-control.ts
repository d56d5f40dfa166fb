/** Performs the controls of a family for the page, whose dialogs may be confirmed much later. */
import { readControlsSnapshot } from '../core/jobs/controls.ts'
import type { RetryProgress } from '../core/jobs/family-retry.ts'
import { type Deferral, familyOf, isDeferred } from '../core/jobs/family-state.ts'
import type { Holdfast } from '../index.ts'
import {
  describeDeferral,
  describeResumption,
  type FamilyRerun,
  OLDER_WORKERS,
} from './actions/families.ts'
import type { JobActionReply } from './actions/jobs.ts'

/** A request ends after either, so that it does not outlast the timeout of a proxy. */
const NAMES_PER_REQUEST = 1000
const REQUEST_MS = 3000

const DEFERRED_AGAIN =
  'The family has been deferred again since this dialog was opened, so it stays deferred. Nothing was changed.'
const RESUMED_SINCE =
  'The family has been resumed since this dialog was opened, so it is not deferred. Nothing was changed.'

/** With `ifRevision`, it changes nothing if the family has been deferred or resumed since then. */
export async function changeDeferral(
  holdfast: Holdfast,
  name: string,
  defer: boolean,
  ifRevision: number | undefined,
): Promise<JobActionReply> {
  const current = await readDeferral(holdfast, name)
  // A lower revision means that the engine has lost data, and the call must then be stored.
  const isLate = ifRevision !== undefined && (current?.revision ?? 0) > ifRevision
  if (isLate && isDeferred(current) !== defer) {
    const message = defer ? RESUMED_SINCE : DEFERRED_AGAIN
    return { outcome: 'refused', message, warning: undefined }
  }
  // Storing a late deferral would end the problem "Deferral ignored", which its sender has not seen.
  const { status } = isLate
    ? ({ status: 'unchanged' } as const)
    : await (defer ? holdfast.deferFamily(name) : holdfast.resumeFamily(name))
  const isKnown = status !== 'unknown'
  return {
    outcome: isKnown ? 'done' : 'refused',
    message: (defer ? describeDeferral : describeResumption)(status),
    warning: defer && isKnown ? OLDER_WORKERS : undefined,
  }
}

/** Requests the reruns of the next jobs after the name `after`. */
export async function rerunFamily(
  holdfast: Holdfast,
  name: string,
  since: number,
  after: string | undefined,
): Promise<FamilyRerun> {
  const { clock } = holdfast.runtime
  const deadline = clock.now() + REQUEST_MS
  let progress: RetryProgress = {
    jobs: 0,
    requested: 0,
    skipped: 0,
    checked: 0,
    total: 0,
    last: '',
  }
  for await (progress of holdfast.retryFamilyInBatches(name, { since }, after)) {
    if (progress.checked >= NAMES_PER_REQUEST || clock.now() >= deadline) break
  }
  const { last, ...counts } = progress
  return {
    ...counts,
    after: counts.checked < counts.total ? last : undefined,
    isDeferred: isDeferred(await readDeferral(holdfast, name)),
  }
}

async function readDeferral({ runtime }: Holdfast, name: string): Promise<Deferral | undefined> {
  return familyOf((await readControlsSnapshot(runtime)).shared, name).deferral
}
