/** Runs the job recipes of the guide as written, on the simulated clock. */
import type { Holdfast } from 'holdfast'
import { schedule } from 'holdfast/schedule'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { runOf } from '../support/jobs/job-history.ts'
import { storeHistory, warningsOf } from '../support/jobs/jobs.ts'
import { HOUR, MINUTE, Tenants } from '../support/jobs/tenants.ts'
import { importRecipe } from './recipe.ts'

let t: Tenants
beforeEach(() => {
  t = new Tenants()
})
afterEach(() => vi.restoreAllMocks())

const machine = (): Holdfast => warningsOf(t.machine(), t.warnings)
const now = (): string => new Date(t.offsetMs + t.clock.now()).toISOString()

describe('every second week', () => {
  let paid: string[]
  let failures: number
  beforeEach(() => {
    paid = []
    failures = 0
  })

  function pay(): void {
    if (failures-- > 0) throw new Error('The bank is down.')
    paid.push(now().slice(0, 10))
  }

  async function deploy(cron = '0 9 * * FRI'): Promise<Holdfast> {
    const { start } = await importRecipe('everySecondWeek', {
      "const holdfast = createHoldfast({ url: 'redis://localhost:6379' })":
        'export function start(holdfast, console) {',
      'shutDownOnSignal(holdfast)': '}',
      '0 9 * * FRI': cron,
    })
    const holdfast = machine()
    start(holdfast, { log: pay })
    await t.clock.advance(1000)
    return holdfast
  }

  /** Moves the server's clock, which saves simulating the days between two ticks. */
  async function skipTo(time: string, thenMs = 5 * MINUTE): Promise<void> {
    t.offsetMs = Date.parse(time) - t.clock.now()
    await t.clock.advance(thenMs)
  }

  it('pays on every second Friday, and logs nothing', async () => {
    const emit = vi.spyOn(process, 'emitWarning')
    await skipTo('2027-01-07T00:00Z')
    await deploy()
    for (const day of ['08', '15', '22', '29']) await skipTo(`2027-01-${day}T08:58Z`)
    await t.finish(t.observer.runJob('payroll'))
    expect(paid).toEqual(['2027-01-08', '2027-01-22', '2027-01-29'])
    expect([await t.complaints(), emit.mock.calls]).toEqual([[], []])
  })

  it('pays for a request in the empty week, after a payday has failed', async () => {
    await skipTo('2027-01-07T00:00Z')
    await deploy()
    failures = 1
    for (const day of ['08', '15']) await skipTo(`2027-01-${day}T08:58Z`)
    expect(paid).toEqual([])
    await t.finish(t.observer.runJob('payroll'))
    expect(paid).toEqual(['2027-01-15'])
  })

  it('pays for the rerun of a failed payday', async () => {
    await skipTo('2027-01-07T00:00Z')
    await deploy()
    failures = 1
    await skipTo('2027-01-08T08:58Z')
    await skipTo('2027-01-13T12:00Z')
    await t.finish(t.observer.runJob('payroll', { retryFailed: true }))
    expect([paid, await t.problems()]).toEqual([['2027-01-13'], []])
  })

  it('does not pay for the rerun of an interrupted run of the empty week', async () => {
    await skipTo('2027-01-15T12:00Z')
    const tick = Date.parse('2027-01-15T09:00Z')
    await storeHistory(t.observer, 'payroll', {
      cursor: tick,
      runs: [runOf(tick, { outcome: 'interrupted' })],
    })
    await deploy()
    await t.finish(t.observer.runJob('payroll', { retryFailed: true }))
    expect((await t.report()).runs[0]).toMatchObject({ tick, manual: true, outcome: 'succeeded' })
    expect(paid).toEqual([])
  })

  it('does not pay in the empty week if an old replica runs the tick of a new time', async () => {
    await skipTo('2027-01-15T09:50Z')
    await deploy()
    const next = await deploy('0 10 * * FRI')
    await skipTo('2027-01-15T09:59:30Z', 0)
    await t.finish(next.close())
    await t.clock.advance(MINUTE)
    const tick = Date.parse('2027-01-15T10:00Z')
    expect((await t.report()).runs).toMatchObject([{ tick, outcome: 'succeeded' }])
    expect(paid).toEqual([])
  })
})

describe('spreading the load', () => {
  it('gives a key the same minute in every process, whatever its type', async () => {
    const [first, second] = [await importRecipe('spreadCron'), await importRecipe('spreadCron')]
    for (const key of [42, 42n, '42']) expect(first.nightlyCron(key)).toBe(second.nightlyCron('42'))
  })

  it('runs each of 120 tenants once between 03:00 and 03:59, and few at a time', async () => {
    const { nightlyCron } = await importRecipe('spreadCron')
    t.table = Array.from({ length: 120 }, (_, id) => ({ id, cron: nightlyCron(id) }))
    const minutes: number[] = []
    t.job = () => minutes.push(Math.floor(t.clock.now() / MINUTE) - 180)
    await t.until(3 * HOUR - 2 * MINUTE)
    t.start()
    await t.until(4 * HOUR)
    expect(new Set(t.starts.map((start) => start.split('@')[0])).size).toBe(120)
    expect(minutes.filter((minute) => minute >= 0 && minute < 60)).toHaveLength(120)
    const counts = minutes.map((minute) => minutes.filter((each) => each === minute).length)
    expect(Math.max(...counts)).toBeLessThan(10)
    expect(await t.complaints()).toEqual([])
  })
})

describe('every missed tick', () => {
  const TIMING = { cron: '0 * * * *' }
  let table: { doneUntil: Date | null | undefined }
  let hours: number[]
  beforeEach(() => {
    table = { doneUntil: new Date(0) }
    hours = []
  })

  async function deploy(): Promise<Holdfast> {
    const { openTicks } = await importRecipe('everyMissedTick')
    const holdfast = machine()
    const options = { ...TIMING, catchUp: true, retries: 2 }
    schedule(holdfast, 'periods', options, async (context) => {
      for (const period of openTicks(TIMING, table.doneUntil, context)) {
        await t.work(MINUTE)
        hours.push(Number(period) / HOUR)
        table.doneUntil = period
      }
    })
    return holdfast
  }

  it('is processed once and in order, despite downtime and an interrupted run', async () => {
    const first = await deploy()
    await t.until(1.5 * HOUR).then(() => t.finish(first.close()))
    await t.until(5.5 * HOUR)
    const second = await deploy()
    await t.clock.advance(1.5 * MINUTE).then(() => t.finish(second.close()))
    await t.clock.advance(10 * MINUTE)
    expect(hours).toEqual([1, 2, 3])
    await deploy()
    await t.until(6.5 * HOUR)
    expect(hours).toEqual([1, 2, 3, 4, 5, 6])
  })

  it('is processed after a pause, and after the loss of the history', async () => {
    const first = await deploy()
    await t.until(1.5 * HOUR).then(() => t.finish(t.observer.pauseJob('periods')))
    await t.until(2.5 * HOUR).then(() => t.finish(t.observer.resumeJob('periods')))
    await t.until(3.5 * HOUR).then(() => t.finish(first.close()))
    await t.until(4.5 * HOUR).then(() => t.loseHistories())
    await deploy()
    await t.until(5.5 * HOUR)
    expect(hours).toEqual([1, 2, 3, 4, 5])
  })

  it.each([undefined, null])('fails the run if the progress is %s', async (doneUntil) => {
    table = { doneUntil }
    await deploy()
    await t.until(1.5 * HOUR)
    const error = expect.stringContaining('Store a time before the first period')
    expect((await t.report()).runs[0]).toMatchObject({ outcome: 'failed', error })
    expect(hours).toEqual([])
  })
})
