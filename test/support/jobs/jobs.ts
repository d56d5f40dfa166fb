import {
  createHoldfast,
  type Engine,
  type Finding,
  type Holdfast,
  type HoldfastOptions,
  type JobReport,
  type Records,
} from 'holdfast'
import { MemoryStore, memory } from 'holdfast/memory'
import { sleep } from '../../../src/core/contract/clock.ts'
import { CONTROLS_NAME } from '../../../src/core/jobs/controls.ts'
import type { FaultPlan } from '../../../src/testing/faulty-engine.ts'
import { SimulatedClock, seededRandom } from '../../../src/testing/time/simulated-clock.ts'
import { checkedFaultyEngine } from '../faults/plans.ts'
import type { Program } from '../processes/program.ts'
import { until } from '../until.ts'

/** Simulated machines that share a server with an adjustable wall clock. */
export class JobCluster {
  readonly #random = seededRandom(2)
  readonly clock: SimulatedClock = new SimulatedClock()
  /** The server's wall clock minus the simulated clock. */
  offsetMs = 0
  readonly #store = new MemoryStore({
    clock: this.clock,
    nowMicros: () => Math.floor((this.offsetMs + this.clock.now()) * 1000),
  })
  readonly observer: Holdfast = this.machine()

  machine({ plan = [], ...options }: HoldfastOptions & { plan?: FaultPlan } = {}): Holdfast {
    const { clock = this.clock } = options
    const faults = { clock: this.clock, random: this.#random, plan }
    const engine = checkedFaultyEngine(memory({ clock, store: this.#store }), faults)
    return createHoldfast({ engine, clock, random: this.#random, ...options })
  }

  /** A machine whose engine was written before records existed. */
  machineWithoutRecords(): Holdfast {
    const holdfast = this.machine()
    Object.assign(holdfast.engine, { records: undefined })
    return holdfast
  }

  work(ms: number, signal?: AbortSignal): Promise<void> {
    return sleep(this.clock, ms, signal)
  }

  async report(): Promise<JobReport> {
    return (await this.observer.jobs())[0] as JobReport
  }

  /** The recorded runs as "tick/attempt outcome", oldest first. */
  async runs(): Promise<string[]> {
    const { runs } = await this.report()
    return runs.map(({ tick, attempt, outcome }) => `${tick}/${attempt} ${outcome}`).reverse()
  }

  /** Replaces a job's record, as a failover to a stale replica would. */
  async overwrite(name: string, value: string): Promise<void> {
    const record = { kind: 'job', value, keepMs: 1e9, sequence: 1 } as const
    const { observer } = this
    await observer
      .mutex(name)
      .run((lease) => records(observer).write(lease.keepAlive.entry, record))
  }

  /** Deletes the history of every job that is not running. */
  async loseHistories(): Promise<void> {
    const idle = (await this.observer.jobs()).filter(({ runs }) => runs[0]?.outcome !== 'running')
    await Promise.all(idle.map(({ name }) => this.overwrite(name, '{}')))
  }

  /** Replaces the shared record, whose name `mutex` refuses. */
  async overwriteControls(value: string): Promise<void> {
    const { observer } = this
    const { runtime, engine } = observer
    const request = { ...observer.mutex('any').request(runtime, undefined), name: CONTROLS_NAME }
    const entry = runtime.createEntry(request)
    await engine.acquire({ ...entry, wait: false })
    await records(observer).write(entry, { kind: 'job', value, keepMs: 1e9, sequence: 1 })
    await engine.release(entry)
  }
}

/** Sends the warnings of `holdfast` to `log` as "code: text", including those that repeat. */
export function warningsOf(holdfast: Holdfast, log: string[]): Holdfast {
  const emitWarning = ({ code, seen, endangers, advice }: Finding): void => {
    log.push(`${code}: ${seen} ${endangers} ${advice}`)
  }
  Object.assign(holdfast.runtime, { emitWarning })
  return holdfast
}

/** Stops the only replica once it has registered its job, and waits until the next tick has passed. */
export async function waitForMissedTick(observer: Holdfast, replica: Program): Promise<void> {
  const nextTick = async () => (await observer.jobs())[0]?.nextTick ?? Number.POSITIVE_INFINITY
  const timeoutMs = 60_000
  await until(async () => Number.isFinite(await nextTick()), { what: 'the job', timeoutMs })
  await replica.end('SIGTERM')
  const tick = await nextTick()
  // The margin covers the error of a process's estimate of the server's clock.
  await until(() => Date.now() > tick + 200, { what: 'the tick', timeoutMs })
}

/** Stores the history of a job that runs every minute, as if `fields` had happened to it. */
export async function storeHistory(
  holdfast: Holdfast,
  name: string,
  fields: object,
): Promise<void> {
  const empty = { revision: 1, cursor: 0, nextTick: null, runs: [], skipped: [] }
  const value = JSON.stringify({ ...empty, schedule: { everyMs: 60_000 }, ...fields })
  const record = { kind: 'job', value, keepMs: 1e9, sequence: 1 } as const
  await holdfast.mutex(name).run((lease) => records(holdfast).write(lease.keepAlive.entry, record))
}

export function records({ engine }: { readonly engine: Engine }): Records {
  return engine.records as Records
}
