/** The calls of `scheduleEach` that run on one Holdfast. */
import type { Runtime } from '../runtime/runtime.ts'
import { sharedState } from '../util/copies.ts'

/** A `scheduleEach` that is running. */
interface LocalFamily {
  /** Whether its latest list has this job's row, with a valid timing. */
  listsAsOn(name: string): boolean
}

export function localFamilies(runtime: Runtime): Set<LocalFamily> {
  return sharedState(runtime, 'families', () => new Set())
}
