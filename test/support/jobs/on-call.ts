import { once } from 'node:events'
import type { Holdfast, JobRun, Lease } from 'holdfast'
import { schedule } from 'holdfast/schedule'
import { endRun, type History, readHistory, writeHistory } from '../../../src/core/jobs/history.ts'
import { until } from '../until.ts'

const HOUR_MS = 3_600_000
const DAY_MS = 24 * HOUR_MS
const BATCH_SIZE = 250

export const HUNG_JOB = 'nightly-report'
export const STUCK_LOCK = 'inventory'
export const UPSTREAM_ERROR = 'fetch failed: connect ECONNREFUSED 10.0.0.7:443'

export interface IncidentSize {
  /** All jobs, including the failing ones and the hung one. */
  readonly jobs: number
  /** The jobs `export:tenant-<n>`, which have failed three times with `UPSTREAM_ERROR`. */
  readonly failing: number
  /** Healthy locks. */
  readonly locks: number
  /** The locks with waiters behind `STUCK_LOCK`, including itself. */
  readonly waits: number
}

export interface Incident extends AsyncDisposable {
  /** Makes reruns of the failing jobs succeed. */
  fixUpstream(): void
}

/**
 * Three causes among many healthy jobs and locks, on any engine with records. The jobs are daily,
 * and no tick is near. The failing jobs and the hung one are really scheduled, so controls work.
 * The hung run is 12 hours overdue, and stops once it loses its lease, which it notices at its
 * next renewal. The waits are new, so they are problems only with `longWaitMs: 0`.
 * Give `holdfast` a long `ttlMs` and `requestTimeoutMs`.
 */
export async function seedIncident(
  holdfast: Holdfast,
  size: Partial<IncidentSize> = {},
): Promise<Incident> {
  const { jobs = 2000, failing = 286, locks = 20_000, waits = 40 } = size
  const { runtime } = holdfast
  const lastTick = (Math.floor(Date.now() / HOUR_MS) - 12) * HOUR_MS
  const timing = { cron: `0 ${new Date(lastTick).getUTCHours()} * * *`, timezone: 'UTC' }
  const failure = new TypeError('fetch failed', {
    cause: new Error(UPSTREAM_ERROR.replace('fetch failed: ', '')),
  })
  const history = (cursor: number, failures: number): History => {
    const runs = Array.from({ length: 5 }, (_, age) => {
      const tick = cursor - age * DAY_MS
      const owner = { host: 'worker-1', pid: 4711, identity: `run-${age}`, fence: 5 - age }
      const attempt = { tick, attempt: 1, manual: false, retries: 0, retryDelayMs: 1000 }
      const run: JobRun = { ...attempt, ...owner, startedAt: tick, outcome: 'running' }
      const failed = { outcome: 'failed', error: failure } as const
      return endRun(run, age < failures ? failed : { outcome: 'succeeded' }, 2000)
    })
    return { revision: 0, schedule: timing, cursor, nextTick: cursor + DAY_MS, runs, skipped: [] }
  }
  const store = (name: string, value: History): Promise<unknown> =>
    holdfast.mutex(name).run((lease) => writeHistory(runtime, lease, value, Date.now()))

  const [healthy, failed] = [history(lastTick, 0), history(lastTick, 3)]
  await inBatches(jobs - 1, (n) =>
    n < failing ? store(`export:tenant-${n}`, failed) : store(`sync:tenant-${n}`, healthy),
  )
  await inBatches(locks, (n) =>
    holdfast.mutex(`session:${n}`).acquire({ ttlMs: HOUR_MS, renew: false }),
  )

  let isBroken = true
  const options = { ...timing, onError() {} }
  const handles = Array.from({ length: failing }, (_, n) =>
    schedule(holdfast, `export:tenant-${n}`, options, () => {
      if (isBroken) throw failure
    }),
  )

  const disposal = new AbortController()
  const untilLost = (lease: Lease): Promise<unknown> =>
    Promise.race([once(lease.signal, 'abort'), once(disposal.signal, 'abort')])

  // The run starts now, and then moves its own record back by a day.
  const hungTick = lastTick - DAY_MS
  let hung: Lease | undefined
  const hang = async ({ lease }: { lease: Lease }): Promise<void> => {
    if (hung !== undefined) return
    const stored = (await readHistory(runtime, HUNG_JOB)).history as History
    const run = { ...(stored.runs[0] as JobRun), tick: hungTick, startedAt: hungTick }
    const runs = [run, ...stored.runs.slice(1)]
    const backdated = { ...stored, cursor: hungTick, nextTick: lastTick, runs, skipped: [] }
    await writeHistory(runtime, lease, backdated, Date.now())
    hung = lease
    await untilLost(lease)
  }
  const due = { cursor: lastTick - 1, nextTick: lastTick, handedBack: lastTick }
  await store(HUNG_JOB, { ...history(hungTick - DAY_MS, 0), ...due })
  handles.push(schedule(holdfast, HUNG_JOB, options, hang))
  await until(() => hung !== undefined, { what: 'the hung run', timeoutMs: 60_000 })

  // With `acquire`, the waits of this same process would look like a possible deadlock.
  let stuck: Lease | undefined
  const hold = (lease: Lease): Promise<unknown> => {
    stuck = lease
    return untilLost(lease)
  }
  const calls = [
    holdfast
      .mutex(STUCK_LOCK)
      .run(hold, { label: 'stock import' })
      .catch(() => {}),
  ]
  await until(() => stuck !== undefined, { what: 'the stuck lock', timeoutMs: 60_000 })
  const wait = (name: string): Promise<void> => holdfast.mutex(name).run(() => {})
  const queued = (name: string, waiting: number): Promise<unknown> =>
    until(async () => (await holdfast.inspect(name))?.waiting === waiting, {
      what: `the queue of ${name}`,
      timeoutMs: 60_000,
    })
  const orders = Array.from({ length: waits - 1 }, (_, n) => `order:${n}`)
  for (const name of orders) calls.push(holdfast.mutex(name).run(() => wait(STUCK_LOCK)))
  await queued(STUCK_LOCK, orders.length)
  for (const name of orders) calls.push(wait(name))
  const settled = Promise.allSettled(calls)
  for (const name of orders) await queued(name, 1)

  return {
    fixUpstream() {
      isBroken = false
    },
    async [Symbol.asyncDispose]() {
      disposal.abort()
      await Promise.all([settled, ...handles.map((handle) => handle.stop())])
    },
  }
}

async function inBatches(count: number, work: (n: number) => Promise<unknown>): Promise<void> {
  for (let start = 0; start < count; start += BATCH_SIZE) {
    const length = Math.min(BATCH_SIZE, count - start)
    await Promise.all(Array.from({ length }, (_, n) => work(start + n)))
  }
}
