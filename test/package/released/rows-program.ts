// Uses the features that version 0.6.0 added, on a custom store and a custom engine.
import assert from 'node:assert/strict'
import { createHoldfast, type JobReport, type StatusReport } from 'holdfast'
import { createEngine, type Engine } from 'holdfast/engine'
import {
  nextTicks,
  type RowErrorContext,
  type RowRunContext,
  type RowTiming,
  type ScheduleEachHandle,
  type ScheduleEachOptions,
  type ScheduleRow,
  scheduleEach,
} from 'holdfast/schedule'
import { SimulatedClock } from 'holdfast/testing'
import { ArrayServer } from './log-store.ts'
import { RecordEngine, Store } from './record-engine.ts'

const MINUTE = 60_000

interface Tenant extends ScheduleRow {
  readonly id: number
  readonly plan: 'free' | 'paid'
}

const berlin: RowTiming = { cron: '0 9 * * *', timezone: 'Europe/Berlin', everyMs: null }
assert.deepEqual(nextTicks(berlin, 2, new Date('2027-03-27T00:00Z')), [
  new Date('2027-03-27T08:00Z'),
  new Date('2027-03-28T07:00Z'),
])
assert.deepEqual(nextTicks({ everyMs: MINUTE }, 1, new Date(1)), [new Date(MINUTE)])
assert.deepEqual(nextTicks({ cron: null }), [])
assert.throws(() => nextTicks({ cron: 'every day' }))
assert.throws(() => nextTicks({ cron: '0 9 * * *', timezone: 'Mars/Olympus' }))

/** Two replicas follow a table whose rows run, fail, are invalid, and are switched off and edited. */
async function followTable(clock: SimulatedClock, open: () => Engine): Promise<void> {
  async function finish<T>(call: Promise<T>): Promise<T> {
    const [result] = await Promise.all([call, clock.advance(15_000)])
    return result
  }

  const table: Tenant[] = [
    { id: 1, plan: 'paid', everyMs: 2 * MINUTE },
    { id: 2, plan: 'free', cron: '*/2 * * * *', timezone: 'UTC' },
    { id: 3, plan: 'paid', cron: 'every day' },
  ]
  const invalid: (number | undefined)[] = []
  const options: ScheduleEachOptions<Tenant> = {
    list: async ({ signal }) => (signal.aborted ? [] : [...table]),
    concurrency: 2,
    refreshMs: 10_000,
    graceMs: 5 * MINUTE,
    startDeadlineMs: MINUTE,
    catchUp: true,
    retries: 1,
    retryDelayMs: 5000,
    onError(_, { id, attempt }: RowErrorContext<number>) {
      if (attempt === undefined) invalid.push(id)
    },
  }
  const sent: { id: number; tick: number; attempt: number }[] = []
  function send({ row, tick, attempt }: RowRunContext<Tenant>): void {
    if (row.plan === 'free' && attempt === 1) throw new Error('the printer is on fire')
    sent.push({ id: row.id, tick: tick.getTime(), attempt })
  }
  /** The minutes between a row's successful ticks, and their attempts, without duplicates. */
  function summarize(id: number): { gaps: number[]; attempts: number[] } {
    const runs = sent.filter((run) => run.id === id)
    const gaps = runs.slice(1).map(({ tick }, index) => (tick - runs[index]!.tick) / MINUTE)
    return { gaps: [...new Set(gaps)], attempts: [...new Set(runs.map((run) => run.attempt))] }
  }

  const start = () => createHoldfast({ engine: open(), clock })
  const [a, b] = [start(), start()]
  const handles: ScheduleEachHandle[] = [a, b].map((replica) =>
    scheduleEach(replica, 'report', options, send),
  )
  await clock.advance(9 * MINUTE)
  assert.deepEqual(summarize(1), { gaps: [2], attempts: [1] })
  assert.deepEqual(summarize(2), { gaps: [2], attempts: [2] })
  assert.deepEqual(invalid, [3, 3])

  table[0] = { id: 1, plan: 'paid', everyMs: null }
  table[1] = { id: 2, plan: 'paid', cron: '*/3 * * * *', timezone: 'UTC' }
  await finish(Promise.all(handles.map((handle) => handle.refresh())))
  await clock.advance(MINUTE)
  sent.length = 0
  await clock.advance(10 * MINUTE)
  assert.deepEqual(summarize(1), { gaps: [], attempts: [] })
  assert.deepEqual(summarize(2), { gaps: [3], attempts: [1] })

  const jobs: readonly JobReport[] = await finish(a.jobs({ prefix: 'report:' }))
  assert.deepEqual(
    jobs.map(({ name, family, offSince }) => [name, family, offSince !== undefined]),
    [
      ['report:1', 'report', true],
      ['report:2', 'report', false],
    ],
  )
  assert.deepEqual(await finish(a.runJob('report:1')), { status: 'unknown', off: true })
  assert.equal((await finish(a.runJob('report:2'))).status, 'started')
  const { problems }: StatusReport = await finish(b.status())
  assert.deepEqual(problems, [])
  await finish(Promise.all(handles.map((handle) => handle.stop())))
  await finish(Promise.all([a.close(), b.close()]))
}

const storeClock = new SimulatedClock()
const server = new ArrayServer(storeClock)
await followTable(storeClock, () => createEngine(server.client(), { clock: storeClock }))

const engineClock = new SimulatedClock()
const store = new Store()
await followTable(engineClock, () => new RecordEngine(store, engineClock))
console.log('done')
