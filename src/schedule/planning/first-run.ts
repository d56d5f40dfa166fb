/** `immediately`: a job that has never started a run requests one for itself. */
import { isPaused, nextControlsRevision } from '../../core/jobs/controls.ts'
import { type History, markOwed, newRequest } from '../../core/jobs/history.ts'
import { planRequest, type RequestRule } from './plan.ts'

/**
 * Adds the request to a plan that began with `stored`. One write under the job's mutex stores and
 * claims it, so every later plan finds its run, or the request if that run was handed back.
 */
export function requestFirstRun(stored: History | undefined): RequestRule {
  return (due, context) => {
    const { history, start } = due
    // The first run of a paused job is requested later, because a request would start in the pause.
    const mayRequest = !isPaused(history.controls) && !history.controls?.requests.length
    if (!mayRequest || (stored && !isNew(history))) return planRequest(due, context)
    // An operator's request can replace a tick that a restart has missed, but this one must not.
    const kept = start ? markOwed(history, start.tick) : history
    // Ticks are decided only up to `dueBy`. A later request would replace one that is due since.
    return planRequest({ ...due, history: withRequest(kept, stored, context.local.dueBy) }, context)
  }
}

/** After `forgetJob`, `createdAt` is `null`, and an empty history does not show that nothing ran. */
function isNew({ runs, lastSuccess, createdAt, controls }: History): boolean {
  return runs.length === 0 && !lastSuccess && createdAt !== null && !controls?.cancelled
}

/**
 * The controls' revision must reach `requestedAt`, or a shared entry that lists the request would add
 * it again. It must also stay below that of a pause which is being stored now, or that would never be
 * copied. Only a recorded job accepts controls, so the request is dated from before its record.
 */
function withRequest(history: History, stored: History | undefined, time: number): History {
  const { controls } = history
  const tick = nextControlsRevision(controls, time)
  const revision = stored
    ? Math.max(controls?.revision ?? 0, (stored.createdAt ?? stored.revision) - 1)
    : tick
  return { ...history, controls: { ...controls, revision, requests: [newRequest(revision, tick)] } }
}
