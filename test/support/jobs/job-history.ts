import type { History, JobRun } from '../../../src/core/jobs/history.ts'

export const EVERY_MS = 600_000
export const [T1, T2, T3, T4] = [600_000, 1_200_000, 1_800_000, 2_400_000] as const

/** A first attempt that started on time, and succeeded after a second. */
export function runOf(tick: number, fields: Partial<JobRun> = {}): JobRun {
  const { outcome = 'succeeded' } = fields
  return {
    tick,
    attempt: 1,
    host: 'host',
    pid: 1,
    identity: 'other',
    fence: 1,
    startedAt: tick,
    ...((outcome === 'succeeded' || outcome === 'failed') && { durationMs: 1000 }),
    outcome,
    manual: false,
    retries: 0,
    retryDelayMs: 5000,
    ...fields,
  }
}

/** The history of a job whose last tick was `T1`. */
export function historyOf(runs: JobRun[], fields: Partial<History> = {}): History {
  const schedule = { everyMs: EVERY_MS }
  return { revision: 1, schedule, cursor: T1, nextTick: T2, runs, skipped: [], ...fields }
}
