/** It has only relative imports, so that programs that use the built package can import it too. */
import type { Holdfast } from '../../../src/core/holdfast.ts'
import { describeFailure, summarizeFailure } from '../../../src/core/jobs/failure.ts'
import { endOf, type History, type JobRun, readHistory } from '../../../src/core/jobs/history.ts'
import type { Lease } from '../../../src/core/lease/lease.ts'
import { writeRecord } from '../../../src/core/records/records.ts'

const HOUR_MS = 3_600_000
const KEEP_MS = 90 * 24 * HOUR_MS

/** By default, a first attempt that succeeded at once. */
export interface RunData extends Partial<JobRun> {
  /** How long ago it started. Default: one period for each newer run. */
  readonly agoMs?: number
  /** What the job threw. The run has then failed. */
  readonly thrown?: unknown
}

export interface HistoryData extends Partial<Omit<History, 'runs'>> {
  /** The period of a job of `schedule`. Default: an hour. */
  readonly everyMs?: number
  /** Writes what `oncePer` of version 0.12.0 stored for this period instead. */
  readonly oncePerMs?: number
  /** Newest first. Default: one run. */
  readonly runs?: readonly [RunData, ...RunData[]]
  /** Adds the runs to the stored history, as a run does, instead of replacing it. */
  readonly append?: boolean
}

/**
 * Replaces a job's history, on any engine that has records. Given a name, it holds the job's mutex
 * only for the write. Given a lease of that mutex, the newest run belongs to it, so that a run with
 * `outcome: 'running'` is in progress until the caller releases the lease.
 */
export async function writeJobHistory(
  holdfast: Holdfast,
  job: string | Lease,
  data: HistoryData = {},
): Promise<void> {
  if (typeof job === 'string') {
    return await holdfast.mutex(job).run((lease) => writeJobHistory(holdfast, lease, data))
  }
  const { runtime } = holdfast
  const { everyMs = HOUR_MS, oncePerMs, append, runs: given = [{}], ...fields } = data
  const periodMs = oncePerMs ?? everyMs
  const { history: stored, nowMs } = await readHistory(runtime, job.name)
  const kept = append ? stored : undefined

  const runs = given.map(({ agoMs, thrown, ...run }: RunData, index): JobRun => {
    const startedAt = nowMs - (agoMs ?? index * periodMs)
    const failure = thrown === undefined ? undefined : describeFailure(thrown)
    const outcome = run.outcome ?? (failure ? 'failed' : 'succeeded')
    const scheduled = { manual: false, retries: 0, retryDelayMs: 5000 }
    return {
      tick: oncePerMs === undefined ? startedAt - (startedAt % everyMs) : startedAt,
      attempt: 1,
      ...(oncePerMs === undefined ? scheduled : { oncePerMs }),
      host: runtime.host,
      pid: runtime.pid,
      identity: index === 0 ? job.identity : `earlier-${index}`,
      fence: job.fence - index,
      startedAt,
      outcome,
      ...((outcome === 'succeeded' || outcome === 'failed') && { durationMs: 0 }),
      ...(failure && { error: summarizeFailure(failure), failure }),
      ...run,
    }
  })
  const { tick } = runs[0] as JobRun
  const success = runs.find(({ outcome }) => outcome === 'succeeded')
  const history: History = {
    skipped: [],
    ...kept,
    revision: Math.max(nowMs, (stored?.revision ?? 0) + 1),
    schedule: oncePerMs === undefined ? { everyMs } : { oncePerMs },
    cursor: tick,
    nextTick: tick + periodMs,
    runs: [...runs, ...(kept?.runs ?? [])],
    ...(success && { lastSuccess: { tick: success.tick, endedAt: endOf(success) } }),
    ...fields,
  }
  const record = { kind: 'job', value: JSON.stringify(history), keepMs: KEEP_MS } as const
  if (!(await writeRecord(runtime, job, record))) throw new Error(`${job.name} is not held.`)
}

/** Runs `work` at once under the job's mutex, while its history shows that run in progress. */
export function runInProgress(
  holdfast: Holdfast,
  name: string,
  everyMs: number,
  work: () => unknown,
): Promise<unknown> {
  return holdfast.mutex(name).run(async (lease) => {
    await writeJobHistory(holdfast, lease, { everyMs, runs: [{ outcome: 'running' }] })
    return await work()
  })
}
