import { schedule } from 'holdfast/schedule'
import { beforeEach, describe, expect, it } from 'vitest'
import {
  EVERY_MS,
  historyOf,
  runOf,
  T1,
  T2,
  T3,
  T4,
} from '../../../test/support/jobs/job-history.ts'
import { records, warningsOf } from '../../../test/support/jobs/jobs.ts'
import { DAY, HOUR, MINUTE, many, ONE, Tenants } from '../../../test/support/jobs/tenants.ts'
import { type History, MANUAL_TIMING, offOf } from '../../core/jobs/history.ts'
import { pendingRetries } from '../../core/jobs/owed.ts'
import { withoutRow } from '../fixed/fixed-source.ts'
import { familySettings } from '../options/options.ts'
import type { Plan } from '../planning/plan.ts'
import { intervalTicks } from '../timing/ticks.ts'
import type { Absence, RowView } from './listed-row.ts'
import { planRow } from './row-plan.ts'

let t: Tenants
beforeEach(async () => {
  t = new Tenants()
  // Midnight is itself a tick.
  await t.until(1000)
})

const HOURLY = '0 * * * *'
const fail = () => Promise.reject(new Error('boom'))

describe('a row that goes', () => {
  it.each([
    ['is deleted', []],
    ['loses its timing', [{ id: 'a', cron: null, timezone: 'UTC', everyMs: null }]],
  ])('does not run on a stale replica, and is off, if it %s', async (_, table) => {
    t.start()
    t.start({ refreshMs: MINUTE })
    await t.until(HOUR - 1000)
    t.table = table
    for (const minutes of [0.5, 2, 20, 40]) {
      await t.until(HOUR + minutes * MINUTE)
      expect(await t.complaints()).toEqual([])
    }
    expect(t.starts).toEqual([])
    expect(await t.row()).toMatchObject({
      family: 'r',
      offSince: expect.closeTo(HOUR, -3),
      schedule: { cron: ONE, timezone: 'UTC' },
      paused: false,
      manual: false,
      nextTick: null,
      skipped: [{ from: HOUR, to: HOUR, reason: 'paused' }],
    })
  })

  it.each([
    [HOURLY, [], 'a@4'],
    ['30 * * * *', [], 'a@3.5'],
    [HOURLY, [{ id: 'a', cron: null }], 'a@4'],
    [HOURLY, [{ id: 'a', cron: null }, 'then invalid'], 'a@4'],
  ])(
    'runs no old tick or retry when it returns with %s after %j',
    async (cron, [off, invalid], next) => {
      t.table = [{ id: 'a', cron: HOURLY }]
      t.job = fail
      for (const _ of [1, 2]) t.start({ retries: 5, retryDelayMs: 10 * MINUTE, onError() {} })
      await t.until(HOUR + MINUTE)
      t.table = off ? [off as never] : []
      await t.until(HOUR + 30 * MINUTE)
      if (invalid) t.table = [{ id: 'a', cron: 'soon' }]
      await t.until(3.25 * HOUR)
      expect([await t.problems(), (await t.row()).pendingRetries]).toEqual([[], []])
      t.job = () => {}
      t.table = [{ id: 'a', cron }]
      await t.until(4.25 * HOUR)
      expect(t.starts).toEqual(['a@1', next])
      const { skipped, offSince } = await t.row()
      expect([skipped.at(-1), offSince]).toEqual([
        { from: 2 * HOUR, to: 3 * HOUR, reason: 'paused' },
        undefined,
      ])
      expect(await t.complaints()).toEqual([])
    },
  )

  it('does not report a tick of another timing as skipped if it ran between two absences', async () => {
    t.table = [{ id: 'a', cron: HOURLY }]
    t.start()
    const edits = { 50: null, 70: '30 * * * *', 100: HOURLY, 110: null, 130: HOURLY }
    for (const [minute, cron] of Object.entries(edits)) {
      await t.until(Number(minute) * MINUTE)
      t.table = [{ id: 'a', cron }]
    }
    await t.until(135 * MINUTE)
    expect(t.starts).toEqual(['a@1.5'])
    expect((await t.row()).skipped).toEqual([
      { from: 2 * HOUR, to: 2 * HOUR, reason: 'paused' },
      { from: HOUR, to: HOUR, reason: 'paused' },
    ])
  })

  it('withdraws a skip if a schedule that was up at that tick takes the job over', async () => {
    t.start()
    await t.until(HOUR - 1000)
    t.table = [{ id: 'a', cron: null }]
    const distant = t.machine({ plan: [{ delayMs: 1000 }] })
    schedule(distant, 'r:a', { cron: '0,30 * * * *', timezone: 'UTC' }, () => {})
    await t.until(HOUR + 500)
    expect((await t.row()).skipped).toEqual([{ from: HOUR, to: HOUR, reason: 'paused' }])
    await t.until(HOUR + 20_000)
    expect(await t.row()).toMatchObject({
      runs: [{ tick: HOUR, outcome: 'succeeded' }],
      skipped: [],
    })
  })

  it('skips the ticks of an absence that a long run has kept from being stored', async () => {
    t.table = [{ id: 'a', cron: HOURLY }]
    t.job = () => t.starts.length === 1 && t.work(1.5 * HOUR)
    t.start({ maxHoldMs: Number.POSITIVE_INFINITY })
    await t.until(1.5 * HOUR)
    const rows = t.table.splice(0)
    await t.until(2.25 * HOUR)
    t.table = rows
    await t.until(3.25 * HOUR)
    expect([t.starts, await t.complaints()]).toEqual([['a@1', 'a@3'], []])
  })

  it('skips those ticks even if that run starts just after the row is switched off', async () => {
    const rows = [{ id: 'a', cron: HOURLY }]
    t.table = rows
    t.job = () => t.starts.length === 1 && t.work(1.5 * HOUR)
    const list = () => {
      const { table } = t
      if (t.clock.now() >= HOUR && t.clock.now() < 2 * HOUR) t.table = [{ id: 'a', cron: null }]
      return t.work(20_000).then(() => table)
    }
    t.start({ list, refreshMs: 1000, maxHoldMs: Number.POSITIVE_INFINITY }, [{ delayMs: 500 }])
    await t.until(2.25 * HOUR)
    t.table = rows
    await t.until(3.25 * HOUR)
    expect([t.starts, await t.complaints()]).toEqual([['a@1', 'a@3'], []])
  })

  it('runs no old tick on a replica whose list failed for as long as it was off', async () => {
    const isDown = () => t.clock.now() > MINUTE && t.clock.now() < 2 * HOUR
    t.start({ list: () => (isDown() ? fail() : t.table), onError() {} })
    const { holdfast } = t.start()
    await t.until(2 * MINUTE)
    const rows = t.table.splice(0)
    await t.until(1.5 * HOUR).then(() => t.settle(holdfast.close()))
    t.table = rows
    await t.until(2 * HOUR + 2 * MINUTE)
    expect([t.starts, (await t.row()).offSince, await t.complaints()]).toEqual([[], undefined, []])
  })

  it('runs no old tick if a stale replica restores the timing from before an edit', async () => {
    t.table = [{ id: 'a', cron: HOURLY }]
    const first = t.start()
    const isDown = () => t.clock.now() > 30_000 && t.clock.now() < 1.6 * HOUR
    t.start({ list: () => (isDown() ? fail() : t.table) })
    await t.until(MINUTE)
    const rows = t.table.splice(0, 1, { id: 'a', cron: '0 18 * * *' })
    await t.until(2 * MINUTE)
    t.table = []
    await t.until(1.5 * HOUR).then(() => t.settle(first.stop()))
    t.table = rows
    await t.until(2.5 * HOUR)
    expect(t.starts).toEqual(['a@2'])
  })

  it('runs the first tick of another timing that comes just after its return', async () => {
    t.start()
    await t.until(MINUTE)
    t.table = []
    await t.until(10 * MINUTE + 5000)
    t.table = [{ id: 'a', cron: '10 10 0 * * *' }]
    await t.until(11 * MINUTE)
    expect([t.starts, await t.complaints()]).toEqual([[`a@${610_000 / HOUR}`], []])
  })

  it('is overdue if no process saw it go, and runs no old tick when it returns', async () => {
    const { holdfast } = t.start()
    await t.until(MINUTE).then(() => t.settle(holdfast.close()))
    const rows = t.table.splice(0)
    t.start()
    await t.until(1.5 * HOUR)
    expect(await t.problems()).toEqual(['Job overdue: r:a'])
    t.table = rows
    await t.until(2 * HOUR)
    const complaints = [expect.stringMatching(/^job-missed: /), 'Job overdue: r:a']
    expect([t.starts, await t.complaints()]).toEqual([[], complaints])
  })

  it('is switched off at start-up if it has no timing, and gets no record if it had none', async () => {
    const { holdfast } = t.start()
    await t.until(MINUTE).then(() => t.settle(holdfast.close()))
    t.table = [
      { id: 'a', cron: null },
      { id: 'never', cron: null },
    ]
    await t.until(2 * HOUR)
    t.start()
    await t.until(2 * HOUR + 1000)
    expect(await t.observer.jobs()).toMatchObject([{ name: 'r:a', offSince: expect.any(Number) }])
    expect([t.starts, await t.complaints()]).toEqual([[], []])
  })

  it("keeps an operator's pause, and stays off if an operator resumes it", async () => {
    const rows = (t.table = many(3, HOURLY))
    t.start()
    await t.until(MINUTE)
    for (const name of ['r:0', 'r:1']) await t.settle(t.observer.pauseJob(name))
    t.table = rows.slice(2)
    await t.until(10 * MINUTE).then(() => t.settle(t.observer.resumeJob('r:1')))
    await t.until(1.5 * HOUR)
    expect(await t.complaints()).toEqual([])
    t.table = rows
    await t.until(2.5 * HOUR)
    expect(t.starts.sort()).toEqual(['1@2', '2@1', '2@2'])
  })

  it('refuses runJob, and drops a request from before it was off', async () => {
    t.start()
    await t.until(MINUTE)
    const rows = t.table.splice(0)
    const early = t.observer.runJob('r:a', { timeoutMs: 10 * MINUTE })
    await t.until(5 * MINUTE)
    expect(await t.settle(t.observer.runJob('r:a'))).toEqual({ status: 'unknown', off: true })
    expect((await t.row()).requested).toEqual([])
    t.table = rows
    expect(await t.settle(early, MINUTE)).toEqual({ status: 'cancelled' })
    expect(t.starts).toEqual([])
  })

  it.each([70_000, 10 * MINUTE])(
    'can be retired after %i ms, and then starts afresh',
    async (ms) => {
      t.table = [{ id: 'a', cron: HOURLY }]
      t.start()
      await t.until(HOUR + 1000)
      const rows = t.table.splice(0)
      await t.clock.advance(ms)
      expect(await t.settle(t.observer.retireJob('r:a'), 10_000)).toEqual({ status: 'forgotten' })
      await t.until(2.5 * HOUR)
      expect(await t.observer.jobs()).toEqual([])
      t.table = rows
      await t.until(3.5 * HOUR)
      expect([t.starts, (await t.row()).runs.length]).toEqual([['a@1', 'a@3'], 1])
    },
  )
})

describe('an edit', () => {
  it.each([true, false])(
    'reaches a stale replica before it runs (refresh: %s)',
    async (refresh) => {
      const first = t.start()
      t.start({ refreshMs: MINUTE })
      await t.until(HOUR - 1000)
      t.table = [{ id: 'a', cron: '30 1 * * *', to: ' new' }]
      if (refresh) await t.settle(first.refresh())
      await t.until(1.5 * HOUR - 1000)
      t.table = [{ id: 'a', cron: '30 1 * * *', to: ' newer' }]
      await t.until(2 * HOUR)
      expect([t.starts, await t.complaints()]).toEqual([['a@1.5 newer'], []])
      expect((await t.row()).skipped).toEqual([{ from: HOUR, to: HOUR, reason: 'changed' }])
    },
  )

  it('is not undone by a replica with an older list', async () => {
    const first = t.start()
    t.start({ refreshMs: MINUTE })
    await t.until(MINUTE + 5000)
    t.table = [{ id: 'a', everyMs: 2 * HOUR, timezone: 'Europe/Berlin' }]
    await t.settle(first.refresh())
    // The stale replica reads the record to copy the pause.
    await t.settle(t.observer.pauseJob('r:a'))
    for (let seconds = 0; seconds < 10; seconds++) {
      await t.clock.advance(1000)
      expect((await t.row()).schedule).toEqual({ everyMs: 2 * HOUR })
    }
  })

  it('runs no old tick when it corrects an invalid row', async () => {
    t.start({ onError() {} })
    await t.until(MINUTE)
    t.table = [{ id: 'a', cron: '' }]
    await t.until(1.25 * HOUR)
    t.table = [{ id: 'a', cron: '30 * * * *' }]
    await t.until(2 * HOUR)
    expect([t.starts, await t.complaints()]).toEqual([['a@1.5'], []])
  })

  it('runs no old tick when it is undone', async () => {
    t.table = [{ id: 'a', cron: HOURLY }]
    for (const _ of [1, 2]) t.start()
    await t.until(MINUTE)
    t.table = [{ id: 'a', cron: '0 18 * * *' }]
    await t.until(1.5 * HOUR)
    t.table = [{ id: 'a', cron: HOURLY }]
    await t.until(2.5 * HOUR)
    expect([t.starts, await t.complaints()]).toEqual([['a@2'], []])
  })

  it('can run a day twice if it changes the zone, as with schedule', async () => {
    t.table = [{ id: 'a', cron: '0 2 * * *', timezone: 'Europe/Berlin' }]
    t.start()
    await t.until(1.5 * HOUR)
    t.table = [{ id: 'a', cron: '0 2 * * *', timezone: 'UTC' }]
    await t.until(2.5 * HOUR)
    expect(t.starts).toEqual(['a@1', 'a@2'])
  })

  it('runs the first tick of a new row that comes before the next refresh', async () => {
    t.table = []
    for (const _ of [1, 2]) t.start({ catchUp: false })
    await t.until(HOUR - 5000)
    t.table = [
      { id: 'a', cron: ONE },
      { id: 7n, cron: '0 0 1 1 1 * 1970' },
    ]
    await t.until(HOUR + 31_000)
    expect([t.starts.sort(), await t.complaints()]).toEqual([['7@1', 'a@1'], []])
  })

  it('applies after the clock of the engine has been set back', async () => {
    t.offsetMs = 50 * MINUTE
    t.start()
    await t.until(MINUTE)
    t.offsetMs = 0
    t.table = [{ id: 'a', cron: '30 1 * * *' }]
    await t.until(3 * MINUTE)
    expect((await t.row()).schedule).toMatchObject({ cron: '30 1 * * *' })
  })
})

describe('replicas whose lists differ', () => {
  it("leave each other's rows and retries alone when one restarts", async () => {
    t.job = ({ row, attempt }) => row.id === 'a' && attempt === 1 && fail()
    const shard = (id: string) =>
      t.start({
        list: () => [{ id, cron: ONE }],
        retries: 3,
        retryDelayMs: 10 * MINUTE,
        onError() {},
      })
    shard('a')
    const { holdfast } = shard('b')
    await t.until(HOUR + MINUTE).then(() => t.settle(holdfast.close()))
    shard('b')
    await t.until(2 * HOUR)
    expect([t.starts.sort(), await t.complaints()]).toEqual([['a@1', 'a@1', 'b@1'], []])
  })

  it('lose no tick or retry if one stops listing a row, and warn', async () => {
    t.table = [{ id: 'a', cron: HOURLY }]
    t.job = ({ attempt }) => attempt === 1 && fail()
    const options = { retries: 1, retryDelayMs: 10 * MINUTE, onError() {} }
    t.start(options)
    t.start({ ...options, list: () => (t.clock.now() < HOUR + MINUTE ? t.table : []) })
    await t.until(2.5 * HOUR)
    expect([t.starts, (await t.row()).skipped]).toEqual([['a@1', 'a@1', 'a@2', 'a@2'], []])
    expect(t.warnings).toEqual([
      expect.stringMatching(/^job-conflict: Another process has switched job "r:a" off/),
    ])
  })

  it('withdraw the skip of a tick that waited for a slot when one switched its row off', async () => {
    t.table = many(2)
    t.job = () => t.work(5 * MINUTE)
    t.start({ concurrency: 1 })
    t.start({ list: () => (t.clock.now() < HOUR - 5000 ? t.table : []) })
    await t.until(HOUR + 15 * MINUTE)
    const skipped = (await t.observer.jobs()).flatMap((job) => job.skipped)
    expect([t.starts.sort(), skipped]).toEqual([['0@1', '1@1'], []])
  })

  it('switch a row on again after graceMs, even if no work is due', async () => {
    t.start()
    t.start({ list: () => (t.clock.now() < 10 * MINUTE ? t.table : []) })
    await t.until(20 * MINUTE)
    expect((await t.row()).offSince).toBeDefined()
    await t.until(30 * MINUTE)
    expect((await t.row()).offSince).toBeUndefined()
  })

  it('run the later ticks of a row whose retry has become late while it was off', async () => {
    t.table = [{ id: 'a', cron: HOURLY }]
    t.job = () => t.starts.length === 1 && fail()
    const options = {
      retries: 1,
      retryDelayMs: 4 * MINUTE,
      startDeadlineMs: 4 * MINUTE + 8000,
      graceMs: DAY,
    }
    const slowAtRetry = () => t.work(t.clock.now() > HOUR + MINUTE ? 10_000 : 0).then(() => t.table)
    t.start({ ...options, list: slowAtRetry })
    t.start({ ...options, list: () => (t.clock.now() < HOUR + 5000 ? t.table : []) })
    await t.until(2.5 * HOUR)
    expect([t.starts, t.lists.length < 700]).toEqual([['a@1', 'a@2'], true])
  })

  it('do not warn if only one of them saw a short switch-off during a run', async () => {
    t.job = () => t.work(50_000)
    const { holdfast } = t.start({ refreshMs: 10_000 })
    await t.until(HOUR + 1000)
    t.start()
    await t.until(HOUR + 35_000)
    const rows = t.table.splice(0, 1, { id: 'a', cron: null })
    await t.until(HOUR + 55_000).then(() => t.settle(holdfast.close()))
    t.table = rows
    await t.until(1.5 * HOUR)
    expect([(await t.row()).offSince, await t.complaints()]).toEqual([undefined, []])
  })

  it('leave a row off if the replica that still lists it exits before its tick', async () => {
    const { holdfast } = t.start()
    t.start({ list: () => (t.clock.now() < 10 * MINUTE ? t.table : []) })
    await t.until(20 * MINUTE).then(() => t.settle(holdfast.close()))
    await t.until(2 * HOUR)
    expect([t.starts, await t.complaints()]).toEqual([[], []])
  })

  it('do not rewrite a record for another graceMs', async () => {
    for (const graceMs of [MINUTE, HOUR]) t.start({ graceMs })
    await t.until(MINUTE)
    const read = async () => (await records(t.observer).read('job', 'r:a')).value
    const before = await read()
    await t.until(10 * MINUTE)
    expect(await read()).toBe(before)
  })
})

describe('schedule with the name of a row', () => {
  const plain = (timing: Parameters<typeof schedule>[2] = { cron: HOURLY }) => {
    const holdfast = warningsOf(t.machine(), t.warnings)
    schedule(holdfast, 'r:a', timing, ({ tick }) => t.starts.push(`plain@${tick.getTime() / HOUR}`))
    return holdfast
  }

  it('hands its history over to the row, and takes it back', async () => {
    t.table = [{ id: 'a', cron: HOURLY }]
    const first = plain()
    await t.until(1.5 * HOUR).then(() => t.settle(first.close()))
    const { holdfast } = t.start()
    await t.until(1.6 * HOUR)
    expect(await t.row()).toMatchObject({ family: 'r' })
    await t.until(2.5 * HOUR).then(() => t.settle(holdfast.close()))
    plain()
    await t.until(3.5 * HOUR)
    const { family, runs } = await t.row()
    expect([t.starts, family, runs.length]).toEqual([['plain@1', 'a@2', 'plain@3'], undefined, 3])
  })

  it.each([{ cron: HOURLY }, { manual: true } as const])(
    'runs a job that was off, with %j',
    async (timing) => {
      const { holdfast } = t.start()
      await t.until(MINUTE)
      t.table = []
      await t.until(10 * MINUTE).then(() => t.settle(holdfast.close()))
      plain(timing)
      await t.until(HOUR + MINUTE)
      expect(await t.settle(t.observer.runJob('r:a'), 5000)).toMatchObject({ status: 'started' })
      expect([t.starts.length, await t.complaints()]).toEqual(['cron' in timing ? 2 : 1, []])
    },
  )

  it.each([
    [[], []],
    [[{ id: 'a', cron: '30 * * * *' }], ['a@1.5']],
  ])('follows a change to %j while both run', async (table, starts) => {
    t.table = [{ id: 'a', cron: HOURLY }]
    plain()
    await t.until(59_000)
    t.start()
    await t.until(40 * MINUTE)
    t.table = table
    await t.until(2.25 * HOUR)
    expect(t.starts.map((start) => start.replace('plain', 'a'))).toEqual(starts)
    expect(t.warnings.every((warning) => warning.startsWith('job-conflict'))).toBe(true)
  })

  it('is replaced by a row after oncePer has run the job', async () => {
    await t.overwrite(
      'r:a',
      JSON.stringify({
        revision: 1,
        schedule: { oncePerMs: DAY },
        cursor: 0,
        nextTick: null,
        runs: [],
        skipped: [],
      }),
    )
    t.table = [{ id: 'a', cron: null }]
    t.start()
    await t.until(10 * MINUTE)
    t.table = [{ id: 'a', cron: ONE }]
    await t.until(HOUR + MINUTE)
    expect([t.starts, await t.complaints()]).toEqual([['a@1'], []])
  })
})

describe('a row that changes while every slot is busy', () => {
  it.each([
    ['is edited', '0 18 * * *', ['a@1']],
    ['is switched on', null, ['a@1']],
    ['is edited while its old tick waits', '57 0 * * *', ['a@0.95', 'a@1']],
  ])('keeps its first tick if it %s, and a replica then starts', async (_, cron, starts) => {
    const save = (own: string | null) => {
      t.table = [
        { id: 'long', cron: '54 0 * * *' },
        { id: 'a', cron: own },
      ]
    }
    t.job = ({ row }) => row.id === 'long' && t.work(HOUR)
    save('0 18 * * *')
    await t.until(50 * MINUTE + 10_000).then(() => t.start({ concurrency: 1 }))
    await t.until(52 * MINUTE).then(() => save(cron))
    await t.until(HOUR - 1000).then(() => save(ONE))
    await t.until(HOUR + 40_000).then(() => t.start())
    await t.until(HOUR + 2 * MINUTE)
    expect([t.starts.slice(1), await t.complaints()]).toEqual([starts, []])
  })
})

describe('a row that is moved to a time that has just passed', () => {
  const OLD_TICK = { from: 18 * HOUR, to: 18 * HOUR, reason: 'changed' }
  beforeEach(async () => {
    t.table = [{ id: 'a', cron: '0 18 * * *' }]
    await t.until(55 * MINUTE)
  })

  it('lists that tick as changed if no process was up, and does not run it', async () => {
    const handle = t.start()
    await t.until(59 * MINUTE).then(() => t.settle(handle.stop()))
    t.table = ['a', 'new'].map((id) => ({ id, cron: ONE }))
    await t.until(HOUR + 2 * MINUTE).then(() => t.start())
    await t.until(HOUR + 20 * MINUTE)
    expect((await t.row()).skipped).toEqual([OLD_TICK, { from: HOUR, to: HOUR, reason: 'changed' }])
    expect([t.starts, await t.complaints()]).toEqual([[], []])
  })

  it('runs that tick if a process was up, although a starting one lists the edit first', async () => {
    await t.clock.advance(20_000).then(() => t.start())
    await t.until(HOUR - 1000)
    t.table = [{ id: 'a', cron: ONE }]
    await t.until(HOUR + 5000).then(() => t.start())
    await t.until(HOUR + 3 * MINUTE)
    expect([t.starts, (await t.row()).skipped]).toEqual([['a@1'], [OLD_TICK]])
  })

  it('runs that tick if a failover has lost the edit, and a starting process stores it again', async () => {
    const long = { id: 'long', cron: '57 0 * * *' }
    t.job = ({ row }) => row === long && t.work(8 * MINUTE)
    t.table.push(long)
    t.start({ concurrency: 1 })
    await t.until(58 * MINUTE)
    const { value } = await records(t.observer).read('job', 'r:a')
    t.table = [{ id: 'a', cron: ONE }, long]
    await t.until(HOUR + 10_000).then(() => t.overwrite('r:a', value as string))
    t.start()
    await t.until(HOUR + 7 * MINUTE)
    expect([t.starts.slice(1), (await t.row()).skipped]).toEqual([['a@1'], [OLD_TICK]])
  })

  it('does not list that tick if a process has seen the old timing since', async () => {
    t.start()
    await t.until(HOUR + 2 * MINUTE)
    t.table = [{ id: 'a', cron: ONE }]
    await t.until(HOUR + 4 * MINUTE)
    expect([t.starts, (await t.row()).skipped]).toEqual([[], [OLD_TICK]])
  })
})

describe('the plan of a row', () => {
  const FAMILY = { family: 'r', graceMs: 15 * MINUTE }
  const REFRESH_MS = 30_000

  type Given = Partial<
    RowView & { phase: 'on' | 'off'; listedAt: number; hasSlot: boolean; graceMs: number }
  >

  /** By default, the row has always been on, has just been listed, and has a slot. */
  function planAt(nowMs: number, stored?: History, given: Given = {}, everyMs = EVERY_MS) {
    const { phase = 'on', listedAt = nowMs, hasSlot = true, graceMs, ...view } = given
    const local = { nowMs, dueBy: nowMs, scheduledAt: 0, watchedMs: nowMs, isRegistered: true }
    return planRow(stored, {
      local: { ...local, ownIdentity: 'own', controls: undefined },
      hasSlot,
      row: {
        state: { phase, confirmedAt: listedAt },
        settings: {
          ...familySettings('r', { list: () => [], graceMs }),
          ticks: intervalTicks(everyMs),
        },
        timingAppliesAfter: 0,
        isTimingFromFirstList: false,
        absence: { from: 0, until: 0, phase: 'missing' },
        listedWithoutGapSince: 0,
        ...view,
      },
    })
  }

  const absent = (from: number, until: number, phase: Absence['phase'] = 'off') => ({
    absence: { from, until, phase },
    listedWithoutGapSince: until + 1,
  })
  const switchedOff = (stored: History, from: number, nowMs = from) =>
    planAt(nowMs, stored, { phase: 'off', ...absent(from, nowMs) }).history
  /** The tick that starts, and the skipped ones, counted from 1. */
  const outcomeOf = ({ start, history }: Plan) => [
    start && start.tick / T1,
    ...history.skipped.map(({ from, to, reason }) => `${from / T1}-${to / T1} ${reason}`).reverse(),
  ]

  const DECIDED = { row: { ...FAMILY, listedAt: 1000 } }
  const DONE = historyOf([runOf(T1)], DECIDED)
  const FAILED = historyOf([runOf(T1, { outcome: 'failed', retries: 1 })], DECIDED)
  const requested = (...times: number[]): History => {
    const requests = times.map((time) => ({ requestedAt: time, tick: time }))
    return { ...DONE, controls: { revision: 1, requests } }
  }

  it.each([
    ['a tick', DONE, T2],
    ['a retry', FAILED, T1 + 6000],
    ['a request', requested(T1 + 9000), T1 + 9000],
  ])('starts %s only with a slot and a list from its time', (_, stored, dueAt) => {
    const nowMs = dueAt + 5000
    expect(planAt(nowMs, stored, { listedAt: dueAt }).start).toBeDefined()
    for (const row of [{ listedAt: dueAt - 1 }, { hasSlot: false }]) {
      const { history, start, wakeAt } = planAt(nowMs, stored, row)
      expect([history === stored, start, wakeAt]).toEqual([true, undefined, dueAt])
    }
  })

  it.each([
    ['another timing', {}, MINUTE],
    ['no timing', { phase: 'off' }, undefined],
  ] as const)('needs a later list than the deciding one to store %s', (_, row, everyMs) => {
    const stored = { ...DONE, row: { ...FAMILY, listedAt: T1 + 5000 } }
    const at = (nowMs: number, listedAt: number) =>
      planAt(nowMs, stored, { ...row, listedAt }, everyMs)
    expect(at(T1 + 6000, T1 + 5000)).toEqual({ history: stored, wakeAt: T1 + 5001 })
    expect(at(T1 + 6000, T1 + 5001).history.row?.listedAt).toBe(T1 + 5001)
    // A decision more than a second ahead is from before the engine's clock was set back.
    expect(at(T1 + 4000, T1 + 4000).history).toBe(stored)
    expect(at(T1 + 3999, T1 + 3999).history.row?.listedAt).toBe(T1 + 3999)
  })

  it('keeps the time of the decision while the timing stays', () => {
    expect(planAt(T2, DONE).history.row).toEqual(DECIDED.row)
    expect(planAt(T1 + 5000, historyOf([])).history.row?.listedAt).toBe(T1 + 5000)
  })

  it('writes nothing to a record that is already off, unless a schedule disputes that', () => {
    const off = switchedOff(DONE, T1 + 5000)
    const stale = planAt(T3, off, { phase: 'off', listedAt: T1 + 5000 })
    expect([stale.history === off, stale.wakeAt]).toEqual([true, Number.POSITIVE_INFINITY])
    const disputed = { ...off, schedule: { ...MANUAL_TIMING, disputedAt: T2 } }
    const confirmed = switchedOff(disputed, T2 + 5000)
    expect([confirmed.schedule, offOf(confirmed)]).toEqual([MANUAL_TIMING, offOf(off)])
  })

  it.each([
    ['skips the ticks of an absence', absent(T1 + 5000, T3), [undefined, '2-3 paused']],
    ['runs a tick from after an absence', absent(T1 + 5000, T3 - 1), [3, '2-2 paused']],
    ['runs a tick despite a brief absence', absent(T3 - 1, T3, 'missing'), [3, '2-2 missed']],
    ['runs a tick of a corrected row', absent(T1 + 5000, T3, 'invalid'), [3, '2-2 missed']],
    ['ignores an absence if another process ran the job', absent(T1, T3), [3, '2-2 missed']],
  ])('%s', (_, row, outcome) => {
    expect(outcomeOf(planAt(T3 + 5000, DONE, row))).toEqual(outcome)
  })

  it.each([
    ['saw it off', absent(T2 - 5000, T3 - 1), [3, '2-2 paused']],
    ['missed that in an outage', { listedWithoutGapSince: T3 + 1 }, [undefined, '2-3 paused']],
    ['has listed it throughout', {}, [3, '2-2 missed']],
  ])('switches a row on in a process that %s', (_, row, outcome) => {
    const off = switchedOff(DONE, T2 - 5000, T2 - 5000 + REFRESH_MS)
    const next = planAt(T3 + 5000, off, row)
    expect([outcomeOf(next), offOf(next.history)]).toEqual([outcome, undefined])
  })

  it("undoes another list's decision for the next tick, or after graceMs", () => {
    const off = switchedOff(DONE, T1 + 5000, T1 + MINUTE)
    expect(planAt(T1 + 2 * MINUTE, off)).toEqual({ history: off, wakeAt: T2 })
    const undoAt = T1 + 4 * MINUTE
    const row = { graceMs: 3 * MINUTE }
    expect(planAt(undoAt - 1, off, row)).toEqual({ history: off, wakeAt: undoAt })
    expect(offOf(planAt(undoAt, off, row).history)).toBeUndefined()
    expect(planAt(T2, off, { hasSlot: false })).toEqual({ history: off, wakeAt: T2 })
  })

  it('switches the record on before its tick waits for a slot', () => {
    const off = { ...switchedOff(DONE, T1 + 5000), runs: [runOf(T1, { outcome: 'running' })] }
    const { history, start } = planAt(T2, off, { ...absent(T1 + 5000, T1 + 9000), hasSlot: false })
    expect([offOf(history), history.nextTick, start]).toEqual([undefined, T2, undefined])
  })

  it.each([
    ['is on', () => DONE, {}],
    ['is off by mistake', () => switchedOff(DONE, T1 + 5000, T1 + MINUTE), {}],
    ['belonged to a schedule', () => historyOf([runOf(T1)]), absent(T1 + 5000, T1 + 9000)],
  ])('needs one list after finding a killed run in a record that %s', (_, stored, row) => {
    const { durationMs: _end, ...killed } = runOf(T1, { outcome: 'running' })
    const found = planAt(T2 + 1000, { ...stored(), runs: [killed] }, { ...row, listedAt: T2 })
    expect([found.start, found.wakeAt]).toEqual([undefined, T2 + 1000])
    expect(planAt(T2 + 2000, found.history, { ...row, listedAt: T2 + 1000 }).start?.tick).toBe(T2)
  })

  it('believes a short switch-off that fell between two of its own lists', () => {
    const off = switchedOff(DONE, T2 - 1000, T2 + 1000)
    expect(outcomeOf(planAt(T2 + 5000, off))).toEqual([undefined, '2-2 paused'])
  })

  it('skips the ticks of an invalid row that is corrected to another timing', () => {
    const row = absent(T1 + 5000, T2 + 1000, 'invalid')
    expect(outcomeOf(planAt(T2 + 5000, DONE, row, MINUTE))).toEqual([undefined, '2-2 paused'])
  })

  it('runs no tick of a new timing from before the edit', () => {
    const { start, wakeAt } = planAt(T1 + 90_000, DONE, { timingAppliesAfter: T1 + 70_000 }, MINUTE)
    expect([start, wakeAt]).toEqual([undefined, T1 + 2 * MINUTE])
  })

  it.each([
    ['after the new one', 9, T2 + 5000, [1.8, '2-2 changed']],
    ['around the new one', 9, T3 + 5000, [2.7, '2-2 changed', '3-3 changed', '1.8-1.8 missed']],
    ['unless the new timing runs them', 20, T2 + 5000, [2]],
  ])('records the old ticks since its previous list %s', (_, minutes, nowMs, outcome) => {
    const next = planAt(nowMs, DONE, { timingAppliesAfter: T1 + 5000 }, minutes * MINUTE)
    expect(outcomeOf(next)).toEqual(outcome)
  })

  describe.each([
    ['was off', () => switchedOff(DONE, T1 + 5000), absent(T1 + 5000, T1 + 9000)],
    ['was off by mistake', () => switchedOff(DONE, T1 + 5000, T1 + MINUTE), {}],
    ['belonged to a schedule', () => historyOf([runOf(T1)]), {}],
    ['was on', () => DONE, {}],
  ])('with an edit that waits for an old tick, in a record that %s', (_, stored, view) => {
    const row = { ...view, timingAppliesAfter: T2 + 5000 }
    const nowMs = T2 + MINUTE + 5000

    it.each([true, false])('runs the new tick that has passed (slot: %s)', (hasSlot) => {
      const first = planAt(nowMs, stored(), { ...row, hasSlot }, MINUTE)
      const old = hasSlot ? first : planAt(nowMs, first.history, row, MINUTE)
      const next = planAt(nowMs + 1000, old.history, row, MINUTE)
      expect([old.start?.tick, next.start?.tick]).toEqual([T2, T2 + MINUTE])
    })
  })

  it('skips the ticks of an absence after waiting for a slot to take over from a schedule', () => {
    const row = { ...absent(T1 + 5000, T2 + 5000), timingAppliesAfter: T2 + 5000 }
    const waiting = planAt(T2 + MINUTE, historyOf([runOf(T1)]), { ...row, hasSlot: false }, MINUTE)
    const next = planAt(T2 + MINUTE + 1000, waiting.history, row, MINUTE)
    expect([waiting.wakeAt, outcomeOf(next)]).toEqual([T2 + MINUTE, [2.1, '2-2 paused']])
  })

  it.each([
    ['a new row', undefined, absent(0, T1 + 5000)],
    ['a job of a schedule', historyOf([runOf(T1)]), {}],
  ])('stores the family of %s that waits for a slot', (_, stored, row) => {
    expect(planAt(T2, stored, { ...row, hasSlot: false }).history.row).toMatchObject(FAMILY)
  })

  it('is not switched off again by an older list while its edit waits for an old tick', () => {
    const row = { ...absent(T1 + 5000, T1 + 9000), timingAppliesAfter: T2 + 5000 }
    const { history } = planAt(T2 + 9000, switchedOff(DONE, T1 + 5000), row, MINUTE)
    const stale = { phase: 'off', ...absent(T1 + 5000, T2), listedAt: T2 } as const
    expect(planAt(T2 + 9500, history, stale).history).toBe(history)
  })

  it.each([
    ['a retry', FAILED],
    ['a request', requested(T1 + 9000)],
  ])('stores an edit while %s waits for a slot, and keeps that work', (_, stored) => {
    const row = { timingAppliesAfter: T1 + 10_000, hasSlot: false }
    const { history } = planAt(T1 + 20_000, stored, row, MINUTE)
    expect(history).toMatchObject({ schedule: { everyMs: MINUTE }, nextTick: T1 + MINUTE })
    expect([history.runs, history.controls]).toEqual([stored.runs, stored.controls])
  })

  it.each([
    [
      'listed the edit before an outage',
      { timingAppliesAfter: T1 + 5000, listedWithoutGapSince: T2 + 9000 },
      T2,
    ],
    ['listed the old timing after that tick', { timingAppliesAfter: T2 }, undefined],
    [
      'may have missed two edits in an outage',
      { isTimingFromFirstList: true, listedWithoutGapSince: T2 + 9000 },
      undefined,
    ],
  ])('decides a tick that is listed as changed, in a process that %s', (_, row, tick) => {
    const skipped = [{ from: T2, to: T2, reason: 'changed' } as const]
    const stored = { ...DONE, cursor: T2 + 5000, nextTick: T3, skipped }
    expect(planAt(T2 + 9000, stored, row).start?.tick).toBe(tick)
  })

  it('does not reopen a changed tick if the job has run since the edit that it knows', () => {
    const skipped = [{ from: T2, to: T2, reason: 'changed' } as const]
    const stored = { ...DONE, cursor: T2 + 5000, nextTick: T3, skipped }
    expect(planAt(T2 + 9000, stored, { timingAppliesAfter: T1 - 1 }).history).toBe(stored)
  })

  it('stores an edit behind an old tick once, and only a later list withdraws it', () => {
    const row = { timingAppliesAfter: T2 + 5000, hasSlot: false }
    const { history } = planAt(T2 + 9000, DONE, row, MINUTE)
    const edit = { since: T2 + 5000, listedAt: T2 + 9000, timing: { everyMs: MINUTE } }
    expect(history).toEqual({ ...DONE, row: { ...DONE.row, edit } })
    expect(planAt(T2 + 20_000, history, row, MINUTE).history).toBe(history)
    const editAfter = (listedAt: number) =>
      planAt(T2 + 20_000, history, { listedAt }).history.row?.edit
    expect([editAfter(T2 + 9000), editAfter(T2 + 9001)]).toEqual([edit, undefined])
  })

  it('drops the retries and requests from before its return, and keeps later requests', () => {
    const back = (stored: History) => planAt(T1 + 9500, stored, absent(T1 + 5000, T1 + 9000))
    const retry = back(FAILED)
    expect([retry.start, pendingRetries(retry.history)]).toEqual([undefined, []])
    expect(back(requested(T1 + 9000)).start).toBeUndefined()
    expect(back(requested(T1 + 9000, T1 + 9001)).start?.requestedAt).toBe(T1 + 9001)
    expect(back(DONE).history).toBe(DONE)
  })

  it('leaves its family with the next write of a schedule that has the timing in force', () => {
    const rowAfter = (history: History, everyMs = EVERY_MS) =>
      withoutRow(DONE, { history, wakeAt: T4 }, intervalTicks(everyMs)).history.row
    expect([rowAfter(DONE), rowAfter({ ...DONE }, MINUTE)]).toEqual([DECIDED.row, DECIDED.row])
    expect(rowAfter({ ...DONE })).toBeUndefined()
  })
})
