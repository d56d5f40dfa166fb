import type { SceneConfig } from './protocol.ts'
import type { Counts, Interval, SceneState } from './state.ts'

type Overlaps = Record<'overlaps' | 'maxConcurrentHolders', number>

/** The last line of `--json`. `holdfast demo --help` describes its fields. */
export interface Summary extends Counts, Overlaps, Pick<SceneConfig, 'scene' | 'lock'> {
  readonly engine: string
  readonly processes: number
  readonly staleWritesRefused: number
  readonly durationMs: number
  readonly interrupted: boolean
  readonly ok: boolean
  readonly intervals: readonly Interval[]
}

export function summarize(
  { scene, lock, processes, backend }: SceneConfig,
  { counts, staleWritesRefused, intervals }: SceneState,
  durationMs: number,
  interrupted: boolean,
): Summary {
  const measured = { ...counts, ...countOverlaps(intervals), staleWritesRefused, durationMs }
  const grants = scene === 'try' ? 1 : processes
  const crashes = scene === 'crash' ? 1 : 0
  const ok =
    measured.overlaps === 0 &&
    counts.granted === grants &&
    counts.refused === processes - grants &&
    counts.completed === grants - crashes &&
    counts.failed === 0 &&
    staleWritesRefused === crashes &&
    !interrupted
  return { scene, lock, engine: backend.engine, processes, ...measured, interrupted, ok, intervals }
}

/** Checks mutual exclusion from the recorded times alone. Intervals may touch. */
export function countOverlaps(intervals: readonly Pick<Interval, 'fromMs' | 'toMs'>[]): Overlaps {
  const sorted = intervals.toSorted((a, b) => a.fromMs - b.fromMs)
  const result = { overlaps: 0, maxConcurrentHolders: 0 }
  for (const [index, { fromMs, toMs }] of sorted.entries()) {
    const others = sorted.slice(0, index).filter((other) => Math.min(other.toMs, toMs) > fromMs)
    result.overlaps += others.length
    result.maxConcurrentHolders = Math.max(result.maxConcurrentHolders, others.length + 1)
  }
  return result
}
