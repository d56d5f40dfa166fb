import type { Clock, Finding, Holdfast } from 'holdfast'
import type { MemoryStore } from 'holdfast/memory'
import { SimulatedClock, seededRandom } from '../../../src/testing/time/simulated-clock.ts'
import type { FirstRun, Run } from './book.ts'
import { Book, FAMILY, type Filter, isHidden, isWithin, type Span, type Worker } from './book.ts'
import type { Library } from './library.ts'
import { EPOCH, MINUTE, type NewJob, range, SECOND, type Story } from './story.ts'
import { Tenant } from './tenant.ts'

const TTL_MS = 10 * SECOND

/** It outlasts the overlap of a rolling deployment, but not the shortest graceful shutdown. */
const FIRST_RUN_MS = 8 * SECOND

export type Trace = (line: string) => void

interface Process {
  readonly worker: Worker
  readonly holdfast: Holdfast
  readonly kill: () => void
}

/** The workers of a family, and the service that its jobs call, on a simulated clock. */
export class Application {
  readonly clock: SimulatedClock = new SimulatedClock(SECOND)
  readonly book: Book = new Book()
  readonly tenants: Tenant[]
  /** A process that is not a worker. */
  readonly operator: Holdfast
  /** The mistakes in the query of the next deployment. */
  readonly filters: Set<Filter> = new Set()
  /** The jobs with `immediately` in the next deployment. */
  readonly newJobs: NewJob[] = []
  readonly outages: Span[] = []
  readonly story: Story
  readonly #library: Library
  readonly #trace: Trace | undefined
  readonly #store: MemoryStore
  readonly #processes: Process[] = []
  readonly #instances: Holdfast[] = []
  #isClosing = false

  constructor(library: Library, story: Story, trace?: Trace) {
    const { clock } = this
    this.story = story
    this.tenants = range(story.rows).map((id) => new Tenant(story, id))
    this.#library = library
    this.#trace = trace
    const nowMicros = (): number => Math.floor((EPOCH + clock.now()) * 1000)
    this.#store = new library.MemoryStore({ clock, nowMicros })
    this.operator = this.#open(clock, ({ code }) => this.log(`the operator logs ${code}`))
  }

  get now(): number {
    return this.clock.now()
  }

  /** The workers that have been neither stopped nor killed. */
  get running(): Process[] {
    return this.#processes.filter(({ worker }) => worker.to === Infinity)
  }

  log(text: string): void {
    this.#trace?.(`${(this.now / SECOND).toFixed(1).padStart(7)} ${text}`)
  }

  sleep(ms: number, clock: Clock = this.clock): Promise<void> {
    return new Promise((resolve) => clock.setTimer(resolve, ms))
  }

  startWorker(): void {
    const filters = [...this.filters]
    const worker: Worker = { from: this.now, to: Infinity, filters, lists: [], warnings: [] }
    const name = `worker ${this.book.workers.push(worker)}`
    let isKilled = false
    const isDead = (): boolean => isKilled && !this.#isClosing
    const clock: Clock = {
      now: () => this.now,
      setTimer: (action, ms) => this.clock.setTimer(() => isDead() || action(), ms),
    }
    const holdfast = this.#open(clock, ({ code, seen }) => {
      if (isDead() || this.#isClosing) return
      worker.warnings.push({ at: this.now, code, seen })
      this.log(`${name} logs ${code}: ${seen}`)
    })
    const options = {
      ...this.story.options,
      ttlMs: TTL_MS,
      graceMs: MINUTE,
      list: () => this.#list(worker, clock),
      onError: (error: unknown) => {
        const failure = error instanceof ServiceError ? error : (error as Error).cause
        if (failure instanceof ServiceError) failure.run.isReported = true
      },
    }
    this.#library.scheduleEach(holdfast, FAMILY, options, async (context) => {
      if (this.#isClosing) return
      const { row, attempt, manual } = context
      const tick = context.tick.getTime() - EPOCH
      const outcome = this.#fails(row.id, tick, attempt) ? 'failed' : 'succeeded'
      const span = { from: this.now, to: Infinity, worker }
      const run: Run = { id: row.id, tick, attempt, manual, outcome, isReported: false, ...span }
      this.book.runs.push(run)
      this.log(`${name}: row ${row.id}, tick ${tick / SECOND}, attempt ${attempt} ${outcome}`)
      await this.sleep(outcome === 'failed' ? 100 : this.story.workMs, clock)
      if (isKilled) return
      run.to = this.now
      if (outcome === 'failed') throw this.#errorOf(run)
    })
    for (const job of this.newJobs) this.#scheduleNewJob(holdfast, clock, job)
    const kill = (): void => {
      isKilled = true
    }
    this.#processes.push({ worker, holdfast, kill })
    this.log(`${name} starts`)
  }

  stopWorker({ worker, holdfast, kill }: Process, kills: boolean): void {
    if (worker.to !== Infinity) return
    worker.to = this.now
    this.log(`worker ${this.book.workers.indexOf(worker) + 1} ${kills ? 'is killed' : 'stops'}`)
    if (!kills) return void holdfast.close({ finishMs: this.story.periodMs })
    kill()
    for (const run of this.book.runs) {
      if (run.worker !== worker || run.to !== Infinity) continue
      run.outcome = 'killed'
      run.to = this.now + TTL_MS
    }
  }

  /** Closes even the killed workers, so that nothing stays registered in the test's process. */
  async close(): Promise<void> {
    this.#isClosing = true
    for (const holdfast of this.#instances) void holdfast.close()
    await this.clock.advance(TTL_MS)
  }

  #scheduleNewJob(holdfast: Holdfast, clock: Clock, job: NewJob): void {
    const { name, retries } = job
    if (!this.book.newJobs.has(job)) this.book.newJobs.set(job, this.now)
    const options = {
      cron: '0 3 29 6 *',
      timezone: 'UTC',
      immediately: true,
      retries,
      ttlMs: TTL_MS,
    }
    this.#library.schedule(holdfast, name, { ...options, onError() {} }, async ({ attempt }) => {
      const run: FirstRun = { name, at: this.now, attempt, outcome: 'unfinished' }
      this.book.firstRuns.push(run)
      this.log(`job ${name} starts attempt ${attempt}`)
      await this.sleep(FIRST_RUN_MS, clock)
      run.outcome = this.outages.some((each) => isWithin(each, this.now)) ? 'failed' : 'succeeded'
      if (run.outcome === 'failed') throw new Error('The service is down.')
    })
  }

  #open(clock: Clock, emitWarning: (finding: Finding) => void): Holdfast {
    const { createHoldfast, memory } = this.#library
    const random = seededRandom(1000 * this.story.seed + this.#instances.length)
    const holdfast = createHoldfast({ engine: memory({ store: this.#store }), clock, random })
    // This receives what the limits on warnings let through, and nothing from another instance.
    Object.assign(holdfast.runtime, { emitWarning })
    this.#instances.push(holdfast)
    return holdfast
  }

  async #list(worker: Worker, clock: Clock): Promise<{ id: number; everyMs: number }[]> {
    const at = this.now
    const rows = this.tenants
      .filter((tenant) => !tenant.isAway(at) && !isHidden(worker, tenant.id, at))
      .map((tenant) => ({ id: tenant.id, everyMs: tenant.everyMsAt(at) }))
    await this.sleep(this.story.listMs, clock)
    if (this.book.listOutages.some((outage) => isWithin(outage, this.now))) {
      throw new Error('The database is down.')
    }
    if (this.now <= worker.to) {
      worker.lists.push({ at, everyMs: new Map(rows.map(({ id, everyMs }) => [id, everyMs])) })
    }
    return rows
  }

  /** For a minute after an outage, the service fails some calls: the same ones in every build. */
  #fails(id: number, tick: number, attempt: number): boolean {
    const isUnlucky = seededRandom(this.story.seed + tick + 101 * id + attempt).fraction() < 0.3
    return this.outages.some(({ to }) => this.now < to + (isUnlucky ? MINUTE : 0))
  }

  #errorOf(run: Run): Error {
    const { seed, options } = this.story
    const cause = new ServiceError(run)
    const roll = seededRandom(seed + run.tick + 103 * run.id + 7 * run.attempt).fraction()
    if (options.maxRetryDelayMs === undefined || roll >= 0.15) return cause
    run.hasGivenUp = true
    this.log(`row ${run.id} gives up tick ${run.tick / SECOND}`)
    return new this.#library.NonRetryableError('The service has refused the call.', { cause })
  }
}

class ServiceError extends Error {
  readonly run: Run

  constructor(run: Run) {
    super('The service is down.')
    this.run = run
  }
}
