import type { Holdfast } from 'holdfast'
import { type JobRunContext, schedule } from 'holdfast/schedule'
import { JobCluster, warningsOf } from './jobs.ts'

export type JobOptions = Parameters<typeof schedule>[2]

interface Call {
  readonly tick: number
  readonly attempt: number
  readonly manual: boolean
  readonly at: number
}

/** A simulated cluster with one job, and what its application observes. */
export class JobLog extends JobCluster {
  readonly calls: Call[] = []
  readonly warnings: string[] = []
  /** The most calls of the job that were active at once. */
  mostActive = 0
  job: (context: JobRunContext) => unknown = () => {}
  #active = 0

  deploy(options: JobOptions, holdfast: Holdfast = this.machine(), name = 'job'): Holdfast {
    warningsOf(holdfast, this.warnings)
    schedule(holdfast, name, { onError() {}, ...options }, async (context) => {
      const { tick, attempt, manual } = context
      this.calls.push({ tick: tick.getTime(), attempt, manual, at: this.clock.now() })
      this.mostActive = Math.max(this.mostActive, ++this.#active)
      try {
        await this.job(context)
      } finally {
        this.#active--
      }
    })
    return holdfast
  }

  /** Has a process up from now until `time`. */
  async runUntil(time: number, options: JobOptions, name = 'job'): Promise<void> {
    const holdfast = this.deploy(options, undefined, name)
    await this.until(time)
    await holdfast.close()
  }

  until(time: number): Promise<void> {
    return this.clock.advance(time - this.clock.now())
  }

  /** Requests an extra run at `time`, and does not wait for it. */
  async requestAt(time: number): Promise<void> {
    await this.until(time)
    await this.observer.runJob('job', { timeoutMs: 0 })
  }

  /** The scheduled ticks that were started, once for each attempt. */
  get ticks(): number[] {
    return this.calls.filter(({ manual }) => !manual).map(({ tick }) => tick)
  }
}
