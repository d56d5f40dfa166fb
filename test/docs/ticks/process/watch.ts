/** Records the jobs of a recipe's process, ends it once each has run, and prints what happened. */
import { writeSync } from 'node:fs'
import { type JobRunContext, nextTicks, type RowTiming } from 'holdfast/schedule'
import { skipTo } from './time.ts'

export interface WatchedJob {
  readonly name: string
  /** The scheduled ticks for which the job's function has returned. */
  readonly ticks: string[]
}

type Job = (context: JobRunContext) => unknown

/** A program must stay up for this long to reach a distant tick. */
export const LEAD_MS = 3_600_000
const GIVE_UP_MS = 32 * 86_400_000

const jobs: WatchedJob[] = []
let isLoaded = false

const exit = (): never => process.exit()

function exitIfDone(): void {
  // The delay lets Holdfast record the run, and log what it has to say about it.
  if (isLoaded && jobs.every(({ ticks }) => ticks.length > 0)) setTimeout(exit, 5000)
}

/** Wraps a job's function. The first job also sets the date to `leadMs` before its next tick. */
export function watch(name: string, timing: RowTiming, job: Job, leadMs: number): Job {
  if (jobs.length === 0) {
    const [next] = nextTicks({
      cron: timing.cron,
      everyMs: timing.everyMs,
      timezone: timing.timezone,
    })
    if (next) skipTo(next.getTime() - leadMs)
    setTimeout(exit, GIVE_UP_MS).unref()
  }
  const ticks: string[] = []
  jobs.push({ name, ticks })
  return async function (this: unknown, context) {
    const result = await job.call(this, context)
    if (!context.manual) ticks.push(context.tick.toISOString())
    exitIfDone()
    return result
  }
}

/** Called after the recipe's last statement. */
export function loaded(): void {
  isLoaded = true
  exitIfDone()
}

process.on('exit', () => writeSync(1, `\njobs: ${JSON.stringify(jobs)}\n`))
// Whatever has failed, waiting for another tick would not help.
process.on('warning', () => setTimeout(exit, 5000))
