import { beforeEach, describe, expect, it } from 'vitest'
import { HOUR, MINUTE, many, type Tenant, Tenants } from '../../../test/support/jobs/tenants.ts'
import { Slots } from './slots.ts'

let t: Tenants
let peak: number
beforeEach(() => {
  t = new Tenants()
  t.table = many(20)
  let running = 0
  peak = 0
  t.job = async () => {
    peak = Math.max(peak, ++running)
    await t.work(MINUTE)
    running -= 1
  }
})

const waiting = () => t.table.filter(({ id }) => !t.starts.includes(`${id}@1`)) as [Tenant, Tenant]

it('holds no lock for a waiting tick, which is not overdue and which a new replica takes', async () => {
  t.start({ concurrency: 2 })
  await t.until(HOUR + 4.5 * MINUTE)
  const { locks, problems, jobs } = await t.observer.status()
  expect([t.starts.length, peak, locks.length, problems]).toEqual([10, 2, 2, []])
  expect(JSON.stringify(jobs)).not.toContain('startDeadlineMs')
  t.start({ concurrency: 10 })
  await t.until(HOUR + 6 * MINUTE)
  expect([new Set(t.starts).size, t.starts.length, await t.complaints()]).toEqual([20, 20, []])
})

it('runs the oldest ticks first after list has failed, whatever the order of the table', async () => {
  const minutes = [7, 2, 6, 4, 5, 3]
  t.table = minutes.map((minute) => ({ id: `${minute}`, cron: `${minute} 1 * * *` }))
  const isDown = () => t.clock.now() > HOUR + MINUTE && t.clock.now() < HOUR + 8 * MINUTE
  await t.until(HOUR)
  t.start({ concurrency: 1, list: () => (isDown() ? Promise.reject(new Error('x')) : t.table) })
  await t.until(HOUR + 15 * MINUTE)
  expect(t.starts.map((start) => Number.parseInt(start, 10))).toEqual([2, 3, 4, 5, 6, 7])
})

it('leaves waiting ticks to the next process at shutdown', async () => {
  const { holdfast } = t.start({ concurrency: 2 })
  await t.until(HOUR + 2.5 * MINUTE)
  await t.settle(holdfast.close({ finishMs: MINUTE }), 31_000)
  expect(t.starts).toHaveLength(6)
  await t.until(HOUR + 8 * MINUTE)
  t.start()
  await t.until(HOUR + 20 * MINUTE)
  expect([new Set(t.starts).size, t.starts.length, await t.complaints()]).toEqual([20, 20, []])
})

it('drops a waiting tick whose row goes, and keeps one whose row is edited', async () => {
  t.start({ concurrency: 1, graceMs: HOUR })
  await t.until(HOUR + 5000)
  const [gone, edited] = waiting()
  t.table = t.table.flatMap((row) =>
    row === gone ? [] : row === edited ? { ...row, cron: '0 0 * * *' } : row,
  )
  await t.until(1.5 * HOUR)
  expect([t.starts.length, t.starts.includes(`${gone.id}@1`), await t.complaints()]).toEqual([
    19,
    false,
    [],
  ])
})

it('obeys the controls of a row whose tick is waiting', async () => {
  t.start({ concurrency: 1, graceMs: HOUR })
  await t.until(HOUR + 5000)
  const [kept, paused] = waiting()
  expect(await t.settle(t.observer.retireJob(`r:${kept.id}`), 10_000)).toEqual({
    status: 'scheduled',
  })
  await t.settle(t.observer.pauseJob(`r:${paused.id}`))
  await t.until(1.5 * HOUR)
  expect([waiting(), peak]).toEqual([[paused], 1])
})

it('names the remedy when hung runs have kept every slot for graceMs', async () => {
  t.job = () => new Promise(() => {})
  t.start()
  await t.until(HOUR + 14 * MINUTE)
  expect(await t.complaints()).toEqual([])
  await t.until(HOUR + 30 * MINUTE)
  expect([t.starts.length, t.warnings]).toEqual([
    5,
    [
      expect.stringMatching(
        /^job-slots: scheduleEach\(\) of "r" has been at its concurrency of 5 for over 900000 ms.*Set maxHoldMs/,
      ),
    ],
  ])
})

it('gets the slots of hung runs back with maxHoldMs', async () => {
  t.job = () => new Promise(() => {})
  t.start({ maxHoldMs: MINUTE })
  await t.until(HOUR + 5 * MINUTE)
  expect(t.starts).toHaveLength(20)
})

it('skips a tick that has waited beyond startDeadlineMs', async () => {
  t.start({ concurrency: 10, startDeadlineMs: 30_000 })
  await t.until(HOUR + 2 * MINUTE)
  expect([t.starts.length, (await t.row(`${waiting()[0].id}`)).skipped[0]?.reason]).toEqual([
    10,
    'late',
  ])
})

describe('a skipped tick', () => {
  const SKIPPED = expect.stringMatching(
    /^job-slots: .*"r:\w+".* was skipped while it waited for a slot.* Raise concurrency, or .* separate family/,
  )
  const reasons = async () => {
    const skipped = (await t.observer.jobs()).flatMap((job) => job.skipped)
    return [...new Set(skipped.map(({ reason }) => reason))]
  }
  beforeEach(() => t.until(HOUR - MINUTE))

  it.each([
    ['it records the skip', false],
    ['a new replica records the skip', true],
  ])('is logged once by the process in which it waited for a slot, if %s', async (_, joins) => {
    t.table.push({ id: 'often', cron: '1-59/3 * * * *' })
    t.start({ concurrency: 2 })
    await t.until(HOUR + 4.5 * MINUTE)
    if (joins) t.start({ concurrency: 20 })
    await t.until(HOUR + 12 * MINUTE)
    expect([await reasons(), t.warnings]).toEqual([['missed'], [SKIPPED]])
  })

  it('is logged if the wait passed its start deadline', async () => {
    t.start({ concurrency: 10, startDeadlineMs: 30_000 })
    await t.until(HOUR + 2 * MINUTE)
    expect([await reasons(), t.warnings]).toEqual([['late'], [SKIPPED]])
  })

  it.each([
    ['before the wait', HOUR],
    ['during the wait', HOUR + 1000],
  ])('is not blamed on the slots if list became slow %s', async (_, slowFrom) => {
    t.job = () => t.work(8000)
    const list = () => t.work(t.clock.now() < slowFrom ? 0 : 25_000).then(() => t.table)
    t.start({ list, concurrency: 10, startDeadlineMs: 20_000 })
    await t.until(HOUR + 2 * MINUTE)
    expect([await reasons(), t.warnings]).toEqual([['late'], []])
  })

  it('is not blamed on the slots if downtime caused it', async () => {
    t.table = many(6, '0 * * * *')
    const handle = t.start()
    await t.until(HOUR - 1000).then(() => handle.stop())
    await t.until(2.5 * HOUR).then(() => t.start({ concurrency: 2 }))
    await t.clock.advance(4 * MINUTE)
    expect([t.starts.length, await reasons(), t.warnings]).toEqual([6, ['missed'], []])
  })

  it('is not blamed on the slots if its row is due more often than list is called', async () => {
    t.table = many(6, '* * * * * *')
    t.job = () => {}
    t.start({ concurrency: 2 })
    await t.clock.advance(10_000)
    // The runs of one list pass two ticks, but end before the next list.
    t.job = () => t.work(1000)
    await t.until(HOUR)
    expect([await reasons(), t.warnings]).toEqual([expect.arrayContaining(['missed']), []])
  })
})

describe('a free slot', () => {
  let slots: Slots
  let granted: string[]
  beforeEach(() => {
    slots = new Slots(t.observer.runtime, 1, () => true)
    granted = []
  })
  const request = (dueAt: number, name: string) => slots.request(dueAt, () => granted.push(name))
  const release = async (times: number) => {
    for (let i = 0; i < times; i++) await t.clock.advance(0).then(() => slots.release())
    await t.clock.advance(0)
  }

  it('goes to the tick that has waited longest, and to its rows at random', async () => {
    const rows = many(8).map(({ id }) => `${id}`)
    for (const name of rows) request(1, name)
    request(2, 'later')
    await release(7)
    expect(granted).not.toEqual(rows)
    expect(granted.toSorted()).toEqual(rows)
    await release(1)
    expect(granted.at(-1)).toBe('later')
  })

  it('ends the time that counts towards the warning, once no work waits', async () => {
    await t.until(5000)
    for (const name of ['a', 'b']) request(1, name)
    await t.until(6000)
    request(2, 'c')
    await t.until(7000)
    expect([granted.length, slots.busyMs]).toEqual([1, 2000])
    await release(2)
    expect(slots.busyMs).toBe(0)
    request(3, 'd')
    await t.until(7500)
    expect(slots.busyMs).toBe(500)
  })
})
