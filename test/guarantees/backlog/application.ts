/** One replica of the application. The same code runs in the simulation and in a real process. */
import type { Holdfast } from 'holdfast'
import type { JobRunContext } from 'holdfast/schedule'
import type { Entry, Settings } from './history.ts'
import { columnsOf, FAMILY, isOn, type Job, type Table } from './table.ts'

interface Host {
  readonly holdfast: Holdfast
  readonly library: Pick<typeof import('holdfast/schedule'), 'schedule' | 'scheduleEach'>
  readonly now: () => number
  readonly sleep: (ms: number, signal?: AbortSignal) => Promise<unknown>
  readonly readTable: () => Table
  readonly log: (entry: Entry) => void
}

/** Longer than any backlog, so that only a skipped tick can cause `job-slots`. */
const DAY_MS = 86_400_000

/** Returns a function that shuts the replica down gracefully. */
export function startApplication(host: Host, settings: Settings): () => Promise<void> {
  const { holdfast, library, now, sleep, readTable, log } = host
  const { concurrency, refreshMs, retryDelayMs, ttlMs, listMs } = settings
  const planned = new Error('A planned failure.')
  const onError = (error: unknown): void => {
    if (error !== planned) log({ type: 'error', message: String(error) })
  }

  async function list() {
    const from = now()
    const { version, jobs, isDown } = readTable()
    await sleep(listMs)
    if (isDown) {
      log({ type: 'list failed' })
      throw planned
    }
    const call = { from, to: now(), version }
    log({ type: 'listed', list: call })
    return jobs
      .filter(({ timing, isPlain }) => timing !== 'deleted' && !isPlain)
      .map((job) => {
        const columns = isOn(job.timing) ? columnsOf(job.timing) : { cron: null }
        return { id: job.id, ...columns, job, call }
      })
  }

  async function work(
    { id, runMs, failsOnce }: Job,
    { tick, attempt, fence, signal }: JobRunContext,
    call?: Extract<Entry, { type: 'listed' }>['list'],
  ): Promise<void> {
    const run = `${id} ${fence}`
    log({ type: 'started', run, id, tick: tick.getTime(), attempt, list: call })
    try {
      await sleep(runMs, signal)
      if (failsOnce && attempt === 1) throw planned
      log({ type: 'ended', run, outcome: 'succeeded' })
    } catch (error) {
      log({ type: 'ended', run, outcome: error === planned ? 'failed' : 'aborted' })
      throw error
    }
  }

  log({ type: 'joined' })
  const options = { ttlMs, retries: 5, retryDelayMs, maxHoldMs: DAY_MS, onError }
  const each = { ...options, list, concurrency, refreshMs, graceMs: DAY_MS }
  library.scheduleEach(holdfast, FAMILY, each, (context) =>
    work(context.row.job, context, context.row.call),
  )
  for (const job of readTable().jobs) {
    if (!job.isPlain || !isOn(job.timing)) continue
    const own = { ...options, ...columnsOf(job.timing) }
    library.schedule(holdfast, job.id, own, (context) => work(job, context))
  }
  return async () => {
    await holdfast.close({ finishMs: DAY_MS })
    log({ type: 'stopped' })
  }
}
