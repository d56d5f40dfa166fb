import type { Holdfast } from 'holdfast'
import { nextTicks, schedule, scheduleEach } from 'holdfast/schedule'
import { beforeEach, describe, expect, it, vi } from 'vitest'
import { records, storeHistory } from '../../../test/support/jobs/jobs.ts'
import {
  HOUR,
  MINUTE,
  many,
  ONE,
  type Tenant,
  Tenants,
} from '../../../test/support/jobs/tenants.ts'

let t: Tenants
beforeEach(() => {
  t = new Tenants()
})

const fail = () => Promise.reject(new Error('boom'))

describe('invalid rows', () => {
  const invalid = [
    { id: 'cron', cron: '61 * * * *' },
    { id: 'zone', cron: ONE, timezone: 'Europe/Berln' },
    { id: 'both', cron: ONE, everyMs: 1000 },
    { id: 'text', everyMs: '1 second' },
    { id: 'twice', cron: ONE },
    { id: 'twice', cron: ONE },
    { id: 'x'.repeat(5000), cron: ONE },
    { id: '', cron: ONE },
    null,
  ] as Tenant[]

  it('are each reported once with their id, while the others run', async () => {
    t.table = [{ id: 'zone', cron: ONE }]
    const ids: unknown[] = []
    t.start({ onError: (_, { id }) => ids.push(id) })
    await t.until(MINUTE)
    t.table = [...invalid, { id: 'a', cron: ONE }]
    await t.until(1.5 * HOUR)
    expect(ids).toEqual(['cron', 'zone', 'both', 'text', 'twice', 'x'.repeat(5000), undefined])
    expect([t.starts, await t.problems()]).toEqual([['a@1'], ['Job overdue: r:zone']])
    t.table = [{ id: 'zone', cron: ONE }]
    await t.clock.advance(2 * MINUTE)
    expect([t.starts, await t.complaints()]).toEqual([['a@1', 'zone@1'], []])
  })

  it('are switched off when they are deleted, even if they never ran in this process', async () => {
    const { holdfast } = t.start()
    await t.until(MINUTE).then(() => t.settle(holdfast.close()))
    t.table = [{ id: 'a', cron: '' }]
    t.start()
    await t.until(5 * MINUTE)
    t.table = []
    await t.until(1.5 * HOUR)
    expect(await t.problems()).toEqual([])
  })

  it('disturb no later list when one whose id cannot name a job is deleted', async () => {
    t.table = [{ id: 'x'.repeat(5000), cron: ONE }]
    t.start({ refreshMs: 1000 })
    await t.until(500)
    t.table = []
    await t.until(5000)
    expect(t.errors).toEqual([expect.stringMatching(/^r:x+ name must/)])
  })

  it('are logged without onError, at most ten an hour', async () => {
    t.table = many(30).map((row) => ({ ...row, timezone: 'Europe/Berln' }))
    t.start({ onError: undefined })
    await t.until(5 * MINUTE)
    expect(t.warnings).toHaveLength(10)
    expect(t.warnings[0]).toBe(
      'job-list: scheduleEach() of "r" has an invalid row, "r:0": timezone must be a time zone name such as "Europe/Berlin", got "Europe/Berln". Its job does not run. Correct the row. nextTicks() checks a timing before it is saved.',
    )
  })

  it('include a list whose timing column has another name', async () => {
    t.table = [{ id: 'a', schedule: ONE } as Tenant]
    t.start()
    await t.until(1000)
    expect(t.warnings).toEqual([
      expect.stringMatching(/^job-list: No row .* has the field cron or everyMs/),
    ])
  })
})

it('retries, obeys runJob, and stops from inside the job', async () => {
  t.job = () => t.starts.length === 1 && fail()
  const onError = vi.fn()
  const handle = t.start({ retries: 1, onError })
  await t.until(HOUR + MINUTE)
  expect(onError.mock.calls).toEqual([
    [new Error('boom'), { name: 'r:a', id: 'a', tick: new Date(HOUR), attempt: 1 }],
  ])
  t.job = () => handle.stop()
  expect(await t.settle(t.observer.runJob('r:a'), 5000)).toMatchObject({ status: 'started' })
  expect(await t.runs()).toEqual([
    `${HOUR}/1 failed`,
    `${HOUR}/2 succeeded`,
    expect.stringMatching(/succeeded/),
  ])
  t.lists.length = 0
  await t.clock.advance(5 * MINUTE)
  expect(t.lists).toEqual([])
})

it('does not retry for a row that has just gone', async () => {
  t.job = () => {
    t.table = []
    return fail()
  }
  t.start({ retries: 1 })
  await t.until(HOUR + 5 * MINUTE)
  expect(t.starts).toEqual(['a@1'])
})

it('waits for the runs in progress when it is disposed', async () => {
  t.job = () => t.work(MINUTE)
  const handle = t.start()
  await t.until(HOUR + 1000)
  const stopped = handle[Symbol.asyncDispose]().then(() => t.clock.now())
  expect(await t.settle(Promise.resolve(stopped), 2 * MINUTE)).toBeGreaterThan(HOUR + MINUTE)
})

it('logs the failures of all rows under one limit', async () => {
  t.table = many(30)
  t.job = fail
  t.start({ onError: undefined })
  await t.until(HOUR + MINUTE)
  expect(t.warnings).toEqual(
    Array(10).fill(expect.stringMatching(/^job-failed: .*Pass onError to scheduleEach\(\)/)),
  )
})

it('logs the overruns of all rows under one limit', async () => {
  t.table = many(4, '* * * * *')
  t.job = () => new Promise(() => {})
  t.start()
  await t.until(5 * MINUTE)
  expect(t.warnings).toEqual([expect.stringMatching(/^job-overrun/)])
})

it('gives the event loop a turn after a row that is slow to check', async () => {
  let blockedMs = 0
  const clock = { now: () => t.clock.now() + blockedMs, setTimer: t.clock.setTimer.bind(t.clock) }
  const events: string[] = []
  const slow = (id: string) => ({
    id,
    get cron() {
      if (!events.includes(id)) clock.setTimer(() => events.push(`after ${id}`), 0)
      if (!events.includes(id)) events.push(id)
      blockedMs += 100
      return null
    },
  })
  scheduleEach(t.machine({ clock }), 'r', { list: () => ['a', 'b'].map(slow) }, () => {})
  await t.until(1000)
  expect(events).toEqual(['a', 'after a', 'b', 'after b'])
})

it('warns once if this process schedules the rows twice, but not for a name with a common prefix', async () => {
  t.table = many(3)
  const { holdfast } = t.start()
  scheduleEach(holdfast, 'r:w', { list: () => t.table }, () => {})
  schedule(holdfast, 'r:weekly', { cron: ONE }, () => {})
  await t.until(MINUTE)
  expect(t.warnings).toEqual([])
  scheduleEach(holdfast, 'r', { list: () => t.table }, () => {})
  await t.until(2 * MINUTE)
  expect(t.warnings).toEqual([
    expect.stringMatching(/^job-conflict: scheduleEach\(\) of "r" lists jobs/),
  ])
})

it('lets two jobs stop it at the same time', async () => {
  t.table = [...many(2, '5 0 0 * * *'), { id: 'idle', cron: ONE }]
  const stopped: string[] = []
  t.job = async ({ row }) => {
    await t.work(500)
    await handle.stop()
    stopped.push(`${row.id}`)
  }
  const handle = t.start()
  await t.until(7000)
  expect(stopped.sort()).toEqual(['0', '1'])
})

it('gives the event loop a turn after about 100 rows, and applies no more once it is stopped', async () => {
  t.table = many(350, 'soon')
  const counts: number[] = []
  let count = 0
  const observe = () => {
    if (counts.push(count) < 2) t.clock.setTimer(observe, 0)
    else void handle.stop()
  }
  const handle = t.start({ onError: () => ++count === 1 && t.clock.setTimer(observe, 0) })
  await t.until(1000)
  expect([counts, count]).toEqual([[99, 199], 199])
})

it('starts no further row if onError stops it', async () => {
  t.table = [{ id: 'bad', cron: 'soon' }, ...t.table]
  const handle = t.start({ onError: () => handle.stop() })
  await t.until(1000)
  expect(await t.observer.jobs()).toEqual([])
})

it('reports a row again if it breaks after a correction, or in another way', async () => {
  const contexts: unknown[] = []
  t.table = [{ id: '' }, { id: 'a', cron: 'soon' }]
  t.start({ refreshMs: 1000, onError: (_, context) => contexts.push(context) })
  await t.until(3500)
  expect(contexts).toStrictEqual([{ name: 'r' }, { name: 'r:a', id: 'a' }])
  for (const cron of [ONE, 'soon', 'later']) {
    t.table = [{ id: 'a', cron }]
    await t.clock.advance(3000)
  }
  expect(contexts).toHaveLength(4)
})

it('reports an error that all rows have once, with the id of one', async () => {
  t.table = many(3)
  const onError = vi.fn()
  const store = records(t.start({ onError }).holdfast)
  const read = store.read.bind(store)
  store.read = (kind, name) =>
    /^r:\d/.test(name) ? Promise.reject(new Error(`cannot read ${name}`)) : read(kind, name)
  await t.until(20_000)
  const id = onError.mock.lastCall?.[1].id
  expect(onError.mock.calls).toEqual([[expect.any(Error), { name: `r:${id}`, id }]])
})

it.each([
  ['all of several rows go', many(2), [], 1],
  ['the only row goes', many(1), [], 0],
  ['some rows remain', many(3), many(1), 0],
  ['the rows were already off', many(2).map(({ id }) => ({ id, cron: null })), [], 0],
])('warns of an empty list only if it stops several jobs: %s', async (_, before, after, count) => {
  t.table = before
  t.start({ refreshMs: 1000 })
  await t.until(500)
  t.table = after
  await t.until(1500)
  expect(t.warnings).toEqual([])
  await t.until(5000)
  expect(t.warnings).toEqual(Array(count).fill(expect.stringMatching(/so 2 jobs are being/)))
})

describe('idle rows', () => {
  /** The names of the rows that are read between two times. */
  async function readsOf(holdfast: Holdfast, from: number, to: number): Promise<string[]> {
    await t.until(from)
    const read = vi.spyOn(records(holdfast), 'read')
    read.mockClear()
    await t.until(to)
    return read.mock.calls.map(([, name]) => name).filter((name) => /^r:./.test(name))
  }

  it.each([
    [3, 6],
    [40, 40],
  ])('are read in turn, once a minute and 20 a minute at most (%i rows)', async (rows, count) => {
    t.table = many(rows)
    const reads = await readsOf(t.start().holdfast, 100_000, 220_000)
    expect([reads.length, new Set(reads).size]).toEqual([count, rows])
  })

  it('are not read once they are off, and run again when they return', async () => {
    const { holdfast } = t.start()
    await t.until(1000)
    t.table = [{ id: 'a', cron: null }]
    expect(await readsOf(holdfast, 200_000, 270_000)).toEqual([])
    t.table = [{ id: 'a', cron: '6 0 * * *' }]
    await t.until(6 * MINUTE + 1000)
    expect([t.starts, t.warnings]).toEqual([['a@0.1'], []])
  })

  it('are all read when one has lost its record, but only once in refreshMs', async () => {
    t.table = many(3)
    const { holdfast } = t.start()
    /** The pause makes the row read its record. No list falls into these seconds. */
    const readsAfterLoss = async (name: string, at: number) => {
      await t.until(at).then(() => storeHistory(t.observer, name, { revision: 0 }))
      void t.observer.pauseJob(name)
      return await readsOf(holdfast, at, at + 8000)
    }
    expect(await readsAfterLoss('r:0', 125_000)).toContain('r:2')
    expect(new Set(await readsAfterLoss('r:1', 135_000))).toEqual(new Set(['r:1']))
  })

  it('are not read if the engine is in this process', async () => {
    Object.assign(t.clock, { isInProcess: true })
    expect(await readsOf(t.start().holdfast, 100_000, 220_000)).toEqual([])
  })
})

describe('200 rows', () => {
  beforeEach(() => {
    t.table = many(200, '10 0 * * *')
  })
  const TICK = 10 * MINUTE

  it('cost fewer than 45 reads a minute while they are idle', async () => {
    const { holdfast } = t.start()
    await t.until(3 * MINUTE)
    const read = vi.spyOn(records(holdfast), 'read')
    await t.until(8 * MINUTE)
    expect(read.mock.calls.length / 5).toBeLessThan(45)
  })

  it('cost three replicas at most 11 calls per tick', async () => {
    expect(await t.callsPerTick(3, TICK)).toBeLessThanOrEqual(11)
    expect(t.starts).toHaveLength(200)
  })

  it("follow a step of the engine's clock", async () => {
    t.start()
    await t.until(3 * MINUTE)
    t.offsetMs = 6 * MINUTE
    await t.until(4 * MINUTE + 2000)
    expect(t.starts).toHaveLength(200)
  })

  it('restore their records within about a minute of data loss', async () => {
    t.start()
    await t.until(TICK + 3 * MINUTE)
    for (const { id } of t.table) await t.overwrite(`r:${id}`, '{}')
    await t.clock.advance(MINUTE + 2000)
    const jobs = await t.observer.jobs()
    expect([jobs.filter((job) => job.runs.length === 1).length, t.starts.length]).toEqual([
      200, 200,
    ])
  })

  it('repeat no finished tick if the engine is emptied while others wait for a slot', async () => {
    t.job = () => t.work(10_000)
    for (const _ of [1, 2, 3]) t.start({ concurrency: 2 })
    await t.until(TICK + 2 * MINUTE + 5000)
    const finished = (await t.observer.jobs()).filter(({ lastSuccess }) => lastSuccess).length
    const running = (await t.observer.status()).locks.map(({ name }) => name)
    const idle = t.table.map(({ id }) => `r:${id}`).filter((name) => !running.includes(name))
    await Promise.all(idle.map((name) => t.overwrite(name, '{}')))
    await t.until(TICK + 10 * MINUTE)
    expect([finished > 50, new Set(t.starts).size, t.starts.length]).toEqual([true, 200, 200])
  })

  it('restore a single recent write that a failover has lost', async () => {
    const { holdfast } = t.start()
    await t.until(TICK - 1000)
    const { value } = await records(t.observer).read('job', 'r:77')
    await t.until(TICK + 5000).then(() => t.overwrite('r:77', value as string))
    await t.until(TICK + 65_000).then(() => t.settle(holdfast.close()))
    t.start()
    await t.until(TICK + 2 * MINUTE)
    expect(t.starts).toHaveLength(200)
  })

  it('report an outage once, do not poll during it, and all run afterwards', async () => {
    const { holdfast } = t.start({ onError: undefined })
    // The outage begins while every slot runs a job, so that it interrupts no claim.
    t.job = () => t.starts.length <= 5 && t.work(1000)
    await t.until(TICK + 500)
    const read = vi.spyOn(records(holdfast), 'read')
    read.mockImplementation((_, name) => Promise.reject(new Error(`cannot read ${name}`)))
    // Each waiting row tries once.
    await t.until(TICK + 5 * MINUTE)
    read.mockClear()
    await t.until(TICK + 6 * MINUTE)
    const rowReads = read.mock.calls.filter(([, name]) => /^r:\d/.test(name))
    expect(t.warnings).toEqual([
      expect.stringContaining('cannot read or claim a job'),
      expect.stringContaining('cannot list its rows'),
    ])
    expect(rowReads).toEqual([])
    expect(t.starts).toHaveLength(5)
    read.mockRestore()
    await t.clock.advance(MINUTE)
    expect([new Set(t.starts).size, t.starts.length]).toEqual([200, 200])
  })
})

describe('the warning job-timing', () => {
  it.each([
    [{ cron: '0 0 9 ? * 2-6 *' }, 'Quartz would read it as MON-FRI'],
    [{ cron: ONE, timezone: 'BST' }, 'BST means Asia/Dhaka'],
    [{ cron: '0 9 */1 * 1' }, 'A crontab would require both'],
    [{ cron: '* 9 * * *' }, 'up to 60 times a day'],
  ])('is logged once for the rows that are edited to %j', async (timing, text) => {
    t.table = many(3)
    t.start()
    await t.until(MINUTE)
    t.table = t.table.map((row) => ({ ...row, ...timing }))
    await t.until(5 * MINUTE)
    expect(t.warnings).toEqual([expect.stringMatching(`^job-timing: Scheduled job "r:.*${text}`)])
  })

  it('is limited to ten an hour for a family, and reaches every timing', async () => {
    t.table = many(14).map(({ id }) => ({ id, cron: `* ${id} * * MON` }))
    t.start()
    await t.until(59 * MINUTE)
    expect(t.warnings).toHaveLength(10)
    await t.until(62 * MINUTE)
    expect([t.warnings.length, new Set(t.warnings).size]).toEqual([14, 14])
  })

  it('is logged for a date that had passed when it was saved, but not for one that has run', async () => {
    t.table = [
      { id: 'past', cron: '0 1 0 1 1 * 1970' },
      { id: 'once', cron: '0 6 0 1 1 * 1970' },
    ]
    await t.until(5 * MINUTE).then(() => t.start())
    await t.until(7 * MINUTE).then(() => t.start())
    await t.until(9 * MINUTE)
    expect(t.starts).toEqual(['once@0.1'])
    expect(t.warnings).toEqual([expect.stringMatching(/^job-timing: .*"r:past".* no next tick/)])
  })
})

describe('nextTicks', () => {
  it('returns the ticks after a time', () => {
    const after = new Date(0)
    expect(nextTicks({ cron: ONE, timezone: null, everyMs: null }, 2, after)).toEqual([
      new Date(HOUR),
      new Date(25 * HOUR),
    ])
    expect(nextTicks({ cron: '0 2 * * *', timezone: 'Europe/Berlin' }, 1, after)).toEqual([
      new Date(HOUR),
    ])
    expect(nextTicks({ cron: null, timezone: 'Europe/Berlin', everyMs: 500 }, 1, after)).toEqual([
      new Date(500),
    ])
    expect(nextTicks({ cron: ONE })[0]?.getTime()).toBeGreaterThan(Date.now() - 1000)
  })

  it('returns none for a row that is off or has ended', () => {
    expect([
      nextTicks({ cron: null }),
      nextTicks({}),
      nextTicks({ cron: '0 0 0 1 1 * 1999' }),
    ]).toEqual([[], [], []])
  })

  it.each([
    [[{ cron: ONE, timezone: 'Europe/Berln' }], /timezone must be a time zone name/],
    [[{ cron: '09:30' }], /a time cannot have a colon/],
    [[{ cron: ONE, everyMs: 5 }], /either cron or everyMs, not both/],
    [[ONE], /such as { cron: "0 1 \* \* \*" }/],
    [[null], /timing must be an object/],
    [[{ cron: ONE }, 0], /count must be/],
    [[{ cron: ONE }, 1, 5], /after must be a valid Date/],
    [[{ cron: ONE }, 1, new Date('soon')], /after must be a valid Date/],
  ])('rejects %j', (input, message) => {
    expect(() => nextTicks(...(input as [never]))).toThrow(message)
  })
})

it.each([
  [{}, /list must be a function/],
  [{ list: () => [], concurrency: 0 }, /concurrency must be/],
  [{ list: () => [], refreshMs: 5 }, /refreshMs must be/],
  [{ list: () => [], refreshMs: 60_001 }, /refreshMs must be/],
  [{ list: () => [], startDeadlineMs: 3000 }, /startDeadlineMs must be/],
  [{ list: () => [], graceMs: -1 }, /graceMs must be/],
  [{ list: () => [], ttlMs: 'long' }, /ttlMs must be/],
])('scheduleEach rejects the options %j', (options, message) => {
  expect(() => scheduleEach(t.observer, 'r', options as never, () => {})).toThrow(message)
})
