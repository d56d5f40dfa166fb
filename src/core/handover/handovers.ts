import { Caller } from '../acquire/caller.ts'
import type { AcquireRequest } from '../acquire/request.ts'
import type { Absent } from '../contract/engine.ts'
import type { Lease } from '../lease/lease.ts'
import type { HandoverLimits } from '../options/options.ts'
import type { Runtime } from '../runtime/runtime.ts'
import { sharedState } from '../util/copies.ts'
import { Handover } from './handover.ts'

/** The handovers of a Holdfast that have a holder or a waiter. */
export function activeHandovers(runtime: Runtime): Map<string, Handover> {
  return sharedState(runtime, 'handovers', () => new Map<string, Handover>())
}

/**
 * Like `acquire`, but may receive the mutex directly from another caller in this process. Callers
 * share one queue entry, so they are grouped by every setting that affects it.
 */
export function acquireByHandover(
  runtime: Runtime,
  request: AcquireRequest,
  limits: HandoverLimits,
): Promise<Lease | Absent> {
  const { name, ttlMs, grantTtlMs, lockDelayMs, about } = request.entry
  const { passes, withinMs } = limits
  // Much cheaper than JSON. The length of `about` keeps it apart from the name.
  const numbers = `${ttlMs} ${grantTtlMs} ${lockDelayMs} ${passes} ${withinMs} ${about.length}`
  const through = request.throughOutages ? 'through ' : ''
  const key = `${through}${numbers} ${about}${name}`
  return new Caller(runtime, request).start(
    () => activeHandovers(runtime).get(key) ?? createHandover(runtime, key, limits),
  )
}

function createHandover(runtime: Runtime, key: string, limits: HandoverLimits): Handover {
  const handover = new Handover(runtime, limits, () => activeHandovers(runtime).delete(key))
  activeHandovers(runtime).set(key, handover)
  return handover
}
