/**
 * Jobs fail and overrun at random, while an operator runs, reruns, pauses, cancels and deploys, and
 * external triggers call `runTick`. Every run, result and status is checked against a model.
 */
import assert from 'node:assert/strict'
import type { Holdfast, JobReport } from 'holdfast'
import { type JobRunContext, NonRetryableError, runTick, schedule } from 'holdfast/schedule'
import { expect, it } from 'vitest'
import { JobCluster } from '../../support/jobs/jobs.ts'
import { randomFrom, seed } from '../../support/random.ts'
import { type Actor, GRACE_MS, Model, PERIOD_MS } from './operator-model.ts'

/** Histories for each kind of trigger. For a longer run, also pass `--testTimeout=0`. */
const HISTORIES = Number(process.env['HOLDFAST_OPERATOR_HISTORIES'] ?? 20)
const PERIODS = 12
/** Events keep this distance from a tick, so that their order does not depend on rounding. */
const MARGIN_MS = 50

type Triggers = 'schedule' | 'runTick' | 'schedule and runTick'

class JobError extends Error {}
class PermanentError extends NonRetryableError {}

class Simulation {
  readonly model = new Model()
  readonly log: string[] = []
  violation: unknown
  readonly #cluster = new JobCluster()
  readonly #machines = new Map<Actor, { holdfast: Holdfast; stop(): Promise<void> }>()
  readonly #calls = new Set<Actor>()
  readonly #random: () => number
  readonly #triggers: Triggers

  constructor(start: number, triggers: Triggers) {
    this.#random = randomFrom(start)
    this.#triggers = triggers
  }

  async run(): Promise<void> {
    const { clock } = this.#cluster
    if (this.#triggers === 'runTick') this.#trigger(PERIOD_MS, 0)
    else this.#deploy()
    for (let index = 1; index <= PERIODS && this.#triggers !== 'schedule'; index++) {
      for (let calls = this.#pick(0, 1, 1, 2, 3); calls > 0; calls--) {
        // An earlier call would be taken for the previous tick if that is still open.
        const lateMs = this.#pick(-2000, -500, 0, 0, 700, 15_000, 40_000)
        this.#trigger(index * PERIOD_MS, lateMs)
      }
    }
    await clock.advance(PERIOD_MS + MARGIN_MS)
    while (clock.now() < PERIODS * PERIOD_MS && this.violation === undefined) {
      if (this.#random() < 0.4) await this.#operate()
      await clock.advance(this.#offTick(500 + this.#random() * 15_000))
      await this.#checkStatus()
    }
    for (const actor of this.#machines.keys()) this.#shutDown(actor, true)
    await clock.advance(10 * PERIOD_MS)
    this.#observe('the end', () => assert.equal(this.#calls.size, 0, 'runTick did not settle'))
  }

  #pick<T>(...values: T[]): T {
    return values[Math.floor(this.#random() * values.length)] as T
  }

  #offTick(delayMs: number): number {
    const phase = (this.#cluster.clock.now() + delayMs + MARGIN_MS) % PERIOD_MS
    return Math.round(delayMs) + (phase <= 2 * MARGIN_MS ? 3 * MARGIN_MS : 0)
  }

  /** Never throws, because Holdfast would take that for a failure of the job. */
  #observe(event: string, apply: () => void): void {
    if (this.violation !== undefined) return
    const now = this.#cluster.clock.now()
    this.log.push(`${Math.round(now)} ${event}`)
    try {
      this.model.advance(now)
      apply()
    } catch (error) {
      this.violation = error
    }
  }

  async #work(actor: Actor, context: JobRunContext): Promise<void> {
    const { tick, attempt, signal } = context
    const event = `start ${tick.getTime()}/${attempt} by ${actor.since}`
    this.#observe(event, () => this.model.start(actor, context))
    const durationMs = this.#offTick(this.#random() * this.#pick(2000, 2000, 30_000, 100_000) + 1)
    await this.#cluster.work(durationMs, signal).catch(() => undefined)
    const roll = this.#random()
    const [finished, isPermanent] = [roll < 0.4 ? 'failed' : 'succeeded', roll < 0.08] as const
    const outcome = signal.aborted ? 'interrupted' : finished
    this.#observe(outcome, () => this.model.end(outcome, isPermanent))
    if (outcome === 'failed') throw isPermanent ? new PermanentError() : new JobError()
  }

  #deploy(): void {
    const [retries, retryDelayMs] = [this.#pick(0, 1, 3), this.#pick(0, 9000, 50_000)]
    const maxRetryDelayMs = this.#pick(0, 3, 10) * retryDelayMs || undefined
    const policy = { retries, retryDelayMs, maxRetryDelayMs }
    const actor = { ...policy, since: this.#cluster.clock.now() }
    const holdfast = this.#cluster.machine()
    const options = { ...policy, everyMs: PERIOD_MS, onError: () => {} }
    this.#observe(`deploy ${JSON.stringify(actor)}`, () => this.model.deploy(actor))
    const handle = schedule(holdfast, 'job', options, (context) => this.#work(actor, context))
    this.#machines.set(actor, { holdfast, stop: () => handle.stop() })
  }

  #shutDown(actor: Actor, isGraceful: boolean): void {
    const machine = this.#machines.get(actor)
    this.#machines.delete(actor)
    const event = `${isGraceful ? 'stop' : 'close'} ${actor.since}`
    this.#observe(event, () => this.model.processes.delete(actor))
    void (isGraceful ? machine?.stop() : machine?.holdfast.close())
  }

  #trigger(tick: number, lateMs: number): void {
    const call = async (): Promise<void> => {
      const retryFailed = this.#random() < 0.3
      // A deadline also applies to the retries that `schedule` has left, which the model omits.
      const startDeadlineMs =
        this.#triggers === 'runTick' ? this.#pick(undefined, undefined, 10_000) : undefined
      const since = this.#cluster.clock.now()
      const actor = { retries: 0, retryDelayMs: 0, startDeadlineMs, since, tick, retryFailed }
      const options = { everyMs: PERIOD_MS, retryFailed, startDeadlineMs }
      this.#observe(`runTick ${JSON.stringify(actor)}`, () => this.#calls.add(actor))
      const result = await runTick(this.#cluster.machine(), 'job', options, (context) =>
        this.#work(actor, context),
      ).catch((error: unknown) => {
        if (!(error instanceof JobError || error instanceof PermanentError))
          this.violation ??= error
        return { ran: true } as const
      })
      const reason = result.ran ? undefined : result.reason
      this.#calls.delete(actor)
      this.#observe(`runTick of ${since}: ${reason}`, () => this.model.returned(actor, reason))
    }
    this.#cluster.clock.setTimer(() => void call(), tick + lateMs)
  }

  async #operate(): Promise<void> {
    const { model } = this
    const { observer } = this.#cluster
    const deployments = this.#triggers === 'runTick' ? [] : ['deploy', 'deploy', 'shut down']
    const pause = model.isPaused ? ['resume', 'resume', 'resume'] : ['pause']
    const action = this.#pick('run', 'rerun', 'rerun', 'cancel', ...pause, ...deployments)
    if (action === 'run' || action === 'rerun') {
      const retryFailed = action === 'rerun'
      const { status } = await observer.runJob('job', { retryFailed, timeoutMs: 0 })
      this.#observe(action, () => assert.equal(status !== 'not-failed', model.request(retryFailed)))
    } else if (action === 'cancel') {
      const isCancelled = (await observer.cancelPendingRuns('job')).status === 'cancelled'
      this.#observe(action, () => assert.equal(isCancelled, model.cancel() ?? isCancelled))
    } else if (action === 'pause' || action === 'resume') {
      await (action === 'pause' ? observer.pauseJob('job') : observer.resumeJob('job'))
      this.#observe(action, () => model.setPaused(action === 'pause'))
    } else {
      const keepsOne = action === 'deploy' && this.#random() < 0.3
      const leaving = [...this.#machines.keys()].slice(keepsOne ? 1 : 0)
      for (const actor of leaving) this.#shutDown(actor, this.#random() < 0.7)
      if (action === 'deploy') this.#deploy()
    }
  }

  async #checkStatus(): Promise<void> {
    const { problems, jobs } = await this.#cluster.observer.status({ graceMs: GRACE_MS })
    const [job] = jobs
    const types = problems.map(({ type }) => type)
    const event = `status [${types.join()}] ${JSON.stringify(job?.overdueWork) ?? ''}`
    this.#observe(event, () => this.model.check(job as JobReport, types))
  }
}

async function play(start: number, triggers: Triggers): Promise<Model> {
  const simulation = new Simulation(start, triggers)
  await simulation.run()
  const { violation, log, model } = simulation
  if (violation === undefined) return model
  throw new Error(`Seed ${start}:\n${log.slice(-40).join('\n')}`, { cause: violation })
}

const COMMON = ['run now', 'rerun', 'tick paused', 'overdue true', 'overdue false']

it.each<[Triggers, string[]]>([
  ['schedule', ['retry', 'backoff', 'given up', 'tick before an extra retry']],
  ['runTick', ['reason already-ran', 'reason paused']],
  ['schedule and runTick', ['retry', 'reason overlap']],
])('runs what is owed and reports what is not done, with %s', async (triggers, cases) => {
  const first = seed(import.meta.url)
  const counts: Record<string, number> = {}
  for (let start = first; start < first + HISTORIES; start++) {
    const model = await play(start, triggers)
    for (const [what, count] of model.counts) counts[what] = (counts[what] ?? 0) + count
  }
  console.log(counts)
  // A run of a single history reproduces a failure, and need not reach every case.
  if (HISTORIES < 20) return
  expect(Object.keys(counts)).toEqual(expect.arrayContaining([...COMMON, ...cases]))
})

it('reports a tick as late if it overlapped a run and then waited past its deadline', async () => {
  const { counts } = await play(2_689_509_096, 'runTick')
  expect(counts.get('reason late')).toBeGreaterThan(0)
})
