// @module-tag ecosystem
// @module-tag isolated
/** Checks what docs/guides/migrating-node-cron.md and Holdfast's messages say against the real node-cron. */
import * as fc from 'fast-check'
import { type JobRunContext, nextTicks, runTick, schedule } from 'holdfast/schedule'
import cron from 'node-cron'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { finish } from '../docs/simulated-recipe.ts'
import { codeOf } from '../support/docs/blocks.mjs'
import { excerpt, tableAt } from '../support/docs/prose.ts'
import { JobCluster, warningsOf } from '../support/jobs/jobs.ts'
import { seed } from '../support/random.ts'

const MINUTE = 60_000
const EACH_MINUTE = '* * * * *'
const noop = (): void => {}

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['Date', 'setTimeout', 'clearTimeout'], now: Date.UTC(2027, 0) })
  cron.setLogger({ info: noop, warn: noop, error: noop, debug: noop })
})
afterEach(async () => {
  for (const task of cron.getTasks().values()) await task.destroy()
  vi.useRealTimers()
  vi.unstubAllEnvs()
})

const theirs = (expression: string, count = 30, timezone = 'UTC'): Date[] =>
  cron.createTask(expression, noop, { timezone }).getNextRuns(count)
const ours = (expression: string, count = 30, timezone = 'UTC'): Date[] =>
  nextTicks({ cron: expression, timezone }, count, new Date())
const times = (dates: Date[]): string[] => dates.map((date) => date.toISOString().slice(8, 16))

async function warningsFor(expression: string): Promise<string[]> {
  const log: string[] = []
  const holdfast = warningsOf(new JobCluster().machine(), log)
  await runTick(holdfast, 'job', { cron: expression }, noop)
  return log.filter((line) => line.startsWith('job-timing'))
}

describe('expressions', () => {
  const rows = tableAt('docs/guides/migrating-node-cron.md#expressions')

  it.each(rows.map((cells) => cells.map((cell) => cell.replaceAll('`', ''))))(
    '%s: %s',
    async (expression = '', _, outcome = '', write = '') => {
      expect(cron.validate(expression)).toBe(true)
      if (outcome === 'RangeError') expect(() => ours(expression)).toThrow(RangeError)
      else {
        expect(ours(expression)).not.toEqual(theirs(expression))
        const start = () => schedule(new JobCluster().machine(), 'job', { cron: expression }, noop)
        if (outcome.includes('ambiguous')) expect(start).toThrow(RangeError)
        else expect(await warningsFor(expression)).toEqual([])
      }
      if (write.startsWith('No equivalent')) {
        expect(times(theirs(expression, 2))).toEqual(['28T09:00', '25T09:00'])
      } else {
        expect(ours(write)).toEqual(theirs(expression))
        expect(await warningsFor(write)).toEqual([])
      }
    },
  )

  it.each([
    '*/20 1 9 * * *',
    '@daily',
    '@weekly',
    '0 9 L * *',
    '0 9 15W * *',
    '0 9 LW * *',
    '0 9 * * 5L',
    '0 9 * * FRI#3',
    '0 9 * January Monday',
  ])('%s means the same', (expression) => {
    expect(ours(expression)).toEqual(theirs(expression))
  })

  it("the guide's example keeps its ticks", () => {
    const code = codeOf('nodeCronMigration')
    const before = excerpt(code, /Was: cron.schedule\('(.*?)'/)
    const after = excerpt(code, /cron: '(.*?)'/)
    const zone = excerpt(code, /cron: '.*?', timezone: '(.*?)'/)
    vi.stubEnv('TZ', 'Asia/Shanghai')
    expect(ours(after, 12, zone)).toEqual(cron.createTask(before, noop).getNextRuns(12))
  })

  it.each(['1-7', '8-14', '15-21', '22-28', '25-31', '29-31', '2-8', '1-7,15-21', '1-14'])(
    "the warning for the days %s suggests node-cron's ticks",
    async (days) => {
      for (const expression of ['MON', '0', '7', '2,5', '1-5'].flatMap((weekday) => [
        `0 9 ${days} * ${weekday}`,
        `30 0 9 ${days} * ${weekday}`,
      ])) {
        const [, suggestion = ''] =
          /Write "(.*?)" for both/.exec(String(await warningsFor(expression))) ?? []
        expect(ours(suggestion, 15), expression).toEqual(theirs(expression, 15))
      }
    },
  )

  const numbers = (first: number, last: number): string[] =>
    Array.from({ length: last - first + 1 }, (_, at) => String(first + at))

  it.each([
    ['second', 0, numbers(0, 59)],
    ['minute', 1, numbers(0, 59)],
    ['hour', 2, numbers(0, 23)],
    ['day', 3, numbers(1, 31)],
    ['month', 4, numbers(1, 12)],
    ['named month', 4, 'JAN feb MAR APR MAY JUN JUL AUG SEP OCT NOV DEC'.split(' ')],
    ['weekday', 5, numbers(0, 7)],
    // A range that ends with SUN is valid.
    ['named weekday', 5, 'MON tue WED THU FRI SAT'.split(' ')],
  ])("the error for a reversed %s suggests node-cron's ticks", async (_, at, values) => {
    const ends = fc.subarray(values, { minLength: 2, maxLength: 2 })
    const step = fc.constantFrom('', '', '/1', '/2', '/3', '/7')
    const withField = (field: string): string =>
      ['0', '0', '0', at === 4 ? '1' : '*', '*', '*'].with(at, field).join(' ')
    const property = fc.property(ends, step, ([low, high], every) => {
      const expression = withField(`${high}-${low}${every}`)
      let suggestion = ''
      try {
        ours(expression)
      } catch (error) {
        suggestion = /write "(.*?)" to wrap around/.exec(String(error))?.[1] ?? ''
      }
      expect(ours(withField(suggestion), 61)).toEqual(theirs(expression, 61))
    })
    await fc.assert(property, { seed: seed(import.meta.url), numRuns: 30 })
  })
})

describe('time zones', () => {
  it('default to local time in node-cron, and to UTC in Holdfast', () => {
    vi.stubEnv('TZ', 'Asia/Shanghai')
    const dates = [
      cron.createTask('0 9 * * *', noop).getNextRuns(1),
      nextTicks({ cron: '0 9 * * *' }, 1, new Date()),
    ]
    expect(dates.flat().map((date) => date.getHours())).toEqual([9, 17])
  })

  // The clock in Berlin changes at 01:00 UTC.
  it.each([
    ['30 2 * * *', '2027-03-28T00:00Z', ['29T00:30'], ['28T01:00']],
    ['30 2 * * *', '2027-10-31T00:00Z', ['31T00:30', '01T01:30'], ['31T00:30', '01T01:30']],
    [
      '0 * * * *',
      '2027-10-30T22:30Z',
      ['30T23:00', '31T00:00', '31T02:00'],
      ['30T23:00', '31T00:00', '31T01:00'],
    ],
  ])('give %s the documented ticks after %s', (expression, from, inNodeCron, inHoldfast) => {
    vi.setSystemTime(new Date(from))
    expect(times(theirs(expression, inNodeCron.length, 'Europe/Berlin'))).toEqual(inNodeCron)
    expect(times(ours(expression, inHoldfast.length, 'Europe/Berlin'))).toEqual(inHoldfast)
  })
})

describe('runs', () => {
  let cluster: JobCluster
  /** The minutes of the ticks that have started. */
  let ran: { nodeCron: number[]; holdfast: number[] }

  beforeEach(() => {
    vi.setSystemTime(0)
    cluster = new JobCluster()
    ran = { nodeCron: [], holdfast: [] }
  })

  async function advance(minutes: number): Promise<void> {
    await vi.advanceTimersByTimeAsync(minutes * MINUTE)
    await cluster.clock.advance(minutes * MINUTE)
  }

  /** Starts a process of each library, whose job takes `workMs`. */
  function start({
    workMs = 0,
    noOverlap = false,
    catchUp = false,
    expression = EACH_MINUTE,
  } = {}) {
    const task = cron.schedule(
      expression,
      async ({ date }) => {
        ran.nodeCron.push(date.getTime() / MINUTE)
        if (workMs > 0) await new Promise((resolve) => setTimeout(resolve, workMs))
      },
      { noOverlap, timezone: 'UTC' },
    )
    const options = { cron: expression, timezone: 'UTC', ...(catchUp && { catchUp }) }
    const job = schedule(cluster.machine(), 'job', options, async ({ tick }: JobRunContext) => {
      ran.holdfast.push(tick.getTime() / MINUTE)
      if (workMs > 0) await cluster.work(workMs)
    })
    return { task, stop: () => Promise.all([task.stop(), finish(cluster, job.stop())]) }
  }

  it('happen in every process with node-cron, and in one with Holdfast', async () => {
    const first = start()
    start()
    await advance(2.5)
    expect(ran).toEqual({ nodeCron: [1, 1, 2, 2], holdfast: [1, 2] })
    await first.stop()
    await advance(1)
    expect(ran).toEqual({ nodeCron: [1, 1, 2, 2, 3], holdfast: [1, 2, 3] })
  })

  it.each([
    [{}, { nodeCron: [1, 2, 3], holdfast: [1, 3] }],
    [
      { noOverlap: true, catchUp: true },
      { nodeCron: [1, 3], holdfast: [1, 2, 3] },
    ],
  ])('that take longer than their interval, with %j', async (options, expected) => {
    start({ workMs: 70_000, ...options })
    await advance(3.5)
    expect(ran).toEqual(expected)
  })

  it.each([
    [5, false, [10]],
    [61, false, []],
    [61, true, [10]],
  ])('after a restart %d minutes past the tick (catchUp: %s)', async (late, catchUp, holdfast) => {
    const options = { expression: '10 0 * * *', catchUp }
    const { stop } = start(options)
    await advance(9)
    await stop()
    await advance(1 + late)
    start(options)
    await advance(1)
    expect(ran).toEqual({ nodeCron: [], holdfast })
  })

  it('stop, start again, and can be requested', async () => {
    const { task, stop } = start()
    await advance(1.25)
    await stop()
    await advance(0.25)
    await task.start()
    schedule(cluster.machine(), 'job', { cron: EACH_MINUTE }, ({ tick }) => {
      ran.holdfast.push(tick.getTime() / MINUTE)
    })
    await advance(1)
    expect(ran).toEqual({ nodeCron: [1, 2], holdfast: [1, 2] })
    await task.execute()
    await finish(cluster, cluster.observer.runJob('job'))
    expect([ran.nodeCron.length, ran.holdfast.length]).toEqual([3, 3])
  })

  it('report their errors', async () => {
    const error = new Error('no disk')
    const fail = (): Promise<never> => Promise.reject(error)
    const errors: unknown[] = []
    cron
      .schedule(EACH_MINUTE, fail)
      .on('execution:failed', ({ execution }) => void errors.push(execution?.error))
    schedule(
      cluster.machine(),
      'job',
      { cron: EACH_MINUTE, onError: (each) => void errors.push(each) },
      fail,
    )
    await advance(1.5)
    expect(errors).toEqual([error, error])
  })
})

it('rejects an invalid expression in both', () => {
  expect(cron.validate('0 25 * * *')).toBe(false)
  expect(() => nextTicks({ cron: '0 25 * * *' }, 1)).toThrow(RangeError)
})
