import type { Holdfast } from 'holdfast'
import type { JobRunContext, ScheduleOptions } from 'holdfast/schedule'
import type { LeaseTerms } from '../history.ts'
import type { Client } from '../worker/client.ts'
import { SHORT_TTLS_MS, type Workload } from '../workload.ts'
import { checkControls, operate } from './schedule-controls.ts'
import { checkTicks, deployedTimetable, type TickOptions } from './schedule-ticks.ts'

interface Options extends TickOptions {
  readonly jobs: number
  /** Deployments take turns with these. */
  readonly periodsMs: readonly number[]
  readonly catchUp: boolean
  /** If not shared, each process has jobs of its own, so it must keep running them itself. */
  readonly isShared: boolean
  /** Whether the processes also pause their jobs and ask for manual runs. */
  readonly hasControls: boolean
}

const MAX_HOLD_MS = 5000

/** Jobs that fail, overrun their period or hang, and that deployments may give another timing. */
export const workload: Workload<Options> = {
  needs: 'records',
  instances: 2,

  draw: (random) => ({
    ttlMs: random.pick(SHORT_TTLS_MS),
    jobs: random.pick([1, 2, 4]),
    periodsMs: random.pick([[1000], [2000], [2000], [2000, 3000]]),
    retries: random.pick([0, 0, 3]),
    catchUp: random.chance(0.5),
    isShared: random.chance(0.7),
    hasControls: random.chance(0.6),
  }),

  async run(client, { ttlMs, jobs, periodsMs, retries, catchUp, isShared, hasControls }) {
    const { slot, deployment } = client.settings
    const everyMs = periodsMs[deployment.revision % periodsMs.length] ?? 0
    const retry = retryOptions(retries)
    const options = { everyMs, ttlMs, ...retry, catchUp, maxHoldMs: MAX_HOLD_MS }
    const prefix = `${client.id}:${isShared ? '' : `slot${slot}-`}`
    const names = Array.from({ length: jobs }, (_, index) => `${prefix}${index}`)
    for (const name of names) {
      scheduleJob(client, name, options, async (work) => {
        await work(client.random.chance(0.05) ? 1.5 * everyMs : client.random.between(0, 100))
        if (client.random.chance(0.05)) throw jobError(client)
      })
    }
    await Promise.all([watchReports(client), hasControls && operate(client, names)])
  },

  *check(history, id, options) {
    yield* checkTicks(history, id, options, () => deployedTimetable(history, options.periodsMs))
    yield* checkControls(history, id)
  },
}

export type Job = (work: (ms: number) => Promise<void>) => Promise<void>
type Terms = Pick<LeaseTerms, 'ttlMs' | 'maxHoldMs'>

export function retryOptions(
  retries: number,
): Pick<ScheduleOptions, 'retries' | 'retryDelayMs' | 'maxRetryDelayMs'> {
  return { retries, retryDelayMs: 100, maxRetryDelayMs: 400 }
}

/** A quarter of the failures are permanent. */
export function jobError(client: Client): Error {
  const { NonRetryableError } = client.load('holdfast/schedule')
  const isPermanent = client.random.chance(0.25)
  return new (isPermanent ? NonRetryableError : Error)('The job failed.')
}

/** Records each run as an operation whose output says how the job ended. */
export function recorded(
  client: Client,
  name: string,
  options: Terms,
  job: Job,
): (context: JobRunContext) => Promise<void> {
  return async ({ tick, attempt, fence, signal, manual }: JobRunContext): Promise<void> => {
    const call = client.begin('job', name, { tick: tick.getTime(), attempt, fence, manual })
    const lease = {
      fence,
      signal,
      get held() {
        return !signal.aborted
      },
    }
    const { ttlMs, maxHoldMs } = options
    // The run was claimed before this call, so its token is older.
    const terms = { ttlMs, reusesGrant: true, ...(maxHoldMs && { maxHoldMs }) }
    try {
      await job(async (ms) => {
        if (!(await call.hold(lease, terms, ms))) signal.throwIfAborted()
      })
    } catch (error) {
      call.succeed((error as Error).name === 'NonRetryableError' ? 'gave up' : 'threw')
      throw error
    }
    call.succeed('returned')
  }
}

export function scheduleJob(
  client: Client,
  name: string,
  options: Terms & ({ everyMs: number } | { cron: string; timezone: string }),
  job: Job,
  holdfast: Holdfast = client.holdfast,
): void {
  if (client.stopping.aborted) return
  const run = recorded(client, name, options, job)
  const { schedule } = client.load('holdfast/schedule')
  client.note('scheduled', name)
  client.schedules.push(schedule(holdfast, name, { ...options, onError: () => {} }, run))
}

/** The engine keeps only the latest runs, so every process logs what is new to it. */
export async function watchReports(client: Client): Promise<void> {
  const seen = new Set<string>()
  const noteOnce = (type: string, data: object): void => {
    const key = JSON.stringify(data)
    if (!seen.has(key)) client.note(type, data)
    seen.add(key)
  }
  const poll = async (): Promise<void> => {
    const reports = await client.holdfast.jobs({ prefix: `${client.id}:` }).catch(() => [])
    for (const { name, runs, skipped } of reports) {
      for (const { tick, attempt, fence, outcome, pid } of runs) {
        noteOnce('run', { name, tick, attempt, fence, outcome, pid })
      }
      for (const range of skipped) {
        const ran = runs.filter(({ tick }) => range.from <= tick && tick <= range.to)
        noteOnce('skipped', { name, ...range, ran: ran.map(({ tick }) => tick) })
      }
    }
  }
  await client.repeat(poll, { pauseMs: 6000 })
}
