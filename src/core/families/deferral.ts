/** `deferFamily` and `resumeFamily`. */
import { assertComplete, skipUnreadable, type UnreadableNames } from '../contract/failures.ts'
import { type ControlsMutex, MUTEX_TIMEOUT_MS, readControlsSnapshot } from '../jobs/controls.ts'
import { familyOf, isDeferred, writeFamily } from '../jobs/family-state.ts'
import { readHistory } from '../jobs/history.ts'
import { BATCH_SIZE, pagesOfNames } from '../jobs/stored-jobs.ts'
import type { Lease } from '../lease/lease.ts'
import { checkName } from '../options/validation.ts'
import type { Runtime } from '../runtime/runtime.ts'

/** The result of `holdfast.deferFamily` and `holdfast.resumeFamily`. */
export interface DeferFamilyResult {
  /**
   * `unchanged`: the family was already in that state. `unknown`: no `scheduleEach` with this name
   * has recorded a job, and it is not deferred. `deferFamily` has then stored nothing.
   */
  readonly status: 'changed' | 'unchanged' | 'unknown'
}

/** `superseded`: a later call has put the family in the other state, and nothing was stored. */
export type DeferFamilyIfResult = DeferFamilyResult | { readonly status: 'superseded' }

/** With `ifRevision`, it stores nothing if the family has been deferred or resumed since then. */
export function setDeferred(
  mutex: ControlsMutex,
  name: string,
  deferred: boolean,
): Promise<DeferFamilyResult>
export function setDeferred(
  mutex: ControlsMutex,
  name: string,
  deferred: boolean,
  ifRevision: number | undefined,
): Promise<DeferFamilyIfResult>
export async function setDeferred(
  mutex: ControlsMutex,
  name: string,
  deferred: boolean,
  ifRevision: number = Number.POSITIVE_INFINITY,
): Promise<DeferFamilyIfResult> {
  const { runtime } = mutex
  checkName(name)
  // A deferral outlives the histories, and can still be ended.
  const { shared } = await readControlsSnapshot(runtime)
  const isKnown = isDeferred(familyOf(shared, name).deferral) || (await hasJobs(runtime, name))
  if (deferred && !isKnown) return { status: 'unknown' }
  const update = async (lease: Lease): Promise<DeferFamilyIfResult> => {
    const snapshot = await readControlsSnapshot(runtime)
    const before = familyOf(snapshot.shared, name).deferral
    // A lower revision means that the engine has lost data, and the call must then be stored.
    if (before && before.revision > ifRevision) {
      // Storing a late deferral would end the problem "Deferral ignored", unseen by its sender.
      return { status: isDeferred(before) === deferred ? 'unchanged' : 'superseded' }
    }
    const revision = Math.max(snapshot.nowMs, (before?.revision ?? 0) + 1)
    const deferredAt = before?.deferredAt ?? snapshot.nowMs
    const resumedAt = isDeferred(before) ? revision : before?.resumedAt
    const deferral = deferred ? { revision, deferredAt } : { revision, resumedAt }
    // It is always stored, or a process could restore an earlier call that the engine has lost.
    // Just after such a loss, even the family is unknown.
    await writeFamily(runtime, lease, snapshot, [name, { deferral }])
    if (!isKnown && !isDeferred(before)) return { status: 'unknown' }
    return { status: isDeferred(before) === deferred ? 'unchanged' : 'changed' }
  }
  return await mutex.run(update, { timeoutMs: MUTEX_TIMEOUT_MS })
}

/** A plain job or another family can have a name with the same prefix, so it reads histories. */
export async function hasJobs(runtime: Runtime, family: string): Promise<boolean> {
  const unreadable: UnreadableNames = new Map()
  const read = (name: string) =>
    readHistory(runtime, name).catch((error: unknown) => skipUnreadable(error, name, unreadable))
  for await (const names of pagesOfNames(runtime, `${family}:`)) {
    while (names.length > 0) {
      const snapshots = await Promise.all(names.splice(0, BATCH_SIZE).map(read))
      if (snapshots.some((each) => each?.history?.row?.family === family)) return true
    }
  }
  assertComplete(unreadable)
  return false
}
