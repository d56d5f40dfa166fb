import type { Holdfast, JobReport } from 'holdfast'
import {
  type RowRunContext,
  type ScheduleEachHandle,
  type ScheduleEachOptions,
  type ScheduleRow,
  scheduleEach,
} from 'holdfast/schedule'
import { vi } from 'vitest'
import type { FaultPlan } from '../../../src/testing/faulty-engine.ts'
import { JobCluster, records, warningsOf } from './jobs.ts'

export const MINUTE = 60_000
export const HOUR = 60 * MINUTE
export const DAY = 24 * HOUR

/** Every day at 01:00. The simulated clock starts at midnight. */
export const ONE = '0 1 * * *'

export interface Tenant extends ScheduleRow {
  readonly to?: string
}

export function many(count: number, cron = ONE): Tenant[] {
  return Array.from({ length: count }, (_, index) => ({ id: `${index}`, cron }))
}

/** Simulated replicas that schedule the family `r` from one table. */
export class Tenants extends JobCluster {
  table: Tenant[] = [{ id: 'a', cron: ONE }]
  /** Each start as "id@hour", followed by the row's `to`. */
  readonly starts: string[] = []
  readonly warnings: string[] = []
  /** Each call of `onError` as "name message". */
  readonly errors: string[] = []
  /** When `list` was called. */
  readonly lists: number[] = []
  job: (context: RowRunContext<Tenant>) => unknown = () => {}

  start(
    options: Partial<ScheduleEachOptions<Tenant>> = {},
    plan: FaultPlan = [{ delayMs: 1 }],
  ): ScheduleEachHandle & { holdfast: Holdfast } {
    const holdfast = warningsOf(this.machine({ plan }), this.warnings)
    const settings: ScheduleEachOptions<Tenant> = {
      onError: (error, { name }) => this.errors.push(`${name} ${(error as Error).message}`),
      ...options,
      list: (context) => {
        this.lists.push(this.clock.now())
        return options.list ? options.list(context) : this.table
      },
    }
    const handle = scheduleEach(holdfast, 'r', settings, (context) => {
      const { row, tick } = context
      this.starts.push(`${row.id}@${tick.getTime() / HOUR}${row.to ?? ''}`)
      return this.job(context)
    })
    return { ...handle, holdfast }
  }

  until(time: number): Promise<void> {
    return this.clock.advance(time - this.clock.now())
  }

  /** Lets `ms` pass, in which the call has to settle. */
  async settle<T>(call: Promise<T>, ms = 200): Promise<T> {
    await this.clock.advance(ms)
    return await call
  }

  /** Lets time pass until the call has settled. */
  async finish<T>(call: Promise<T>): Promise<T> {
    let isSettled = false
    const settled = () => (isSettled = true)
    call.then(settled, settled)
    await this.clock.advance(0)
    // oxlint-disable-next-line no-unmodified-loop-condition -- The call sets it as time passes.
    while (!isSettled) await this.clock.advance(50)
    return await call
  }

  async row(id = 'a'): Promise<JobReport> {
    return (await this.observer.jobs()).find(({ name }) => name === `r:${id}`) as JobReport
  }

  async problems(): Promise<string[]> {
    const { problems } = await this.observer.status()
    return problems.map(({ title, names }) => `${title}: ${names.join()}`)
  }

  /** Starts replicas, and counts their calls of the engine per row, including the later check. */
  async callsPerTick(replicas: number, tick: number): Promise<number> {
    await this.until(tick - 3 * MINUTE)
    const engines = Array.from({ length: replicas }, () => this.start().holdfast.engine)
    await this.until(tick - 1000)
    const spies = engines.flatMap((engine) => [
      ...(['acquire', 'release', 'inspect'] as const).map((method) => vi.spyOn(engine, method)),
      ...(['read', 'write'] as const).map((method) => vi.spyOn(records({ engine }), method)),
    ])
    await this.until(tick + 65_000)
    return spies.reduce((sum, spy) => sum + spy.mock.calls.length, 0) / this.table.length
  }

  /** The warnings, errors and problems, of which a healthy program has none. */
  async complaints(): Promise<string[]> {
    return [...this.warnings, ...this.errors, ...(await this.problems())]
  }
}
