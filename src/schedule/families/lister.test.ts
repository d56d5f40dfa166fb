import { beforeEach, describe, expect, it } from 'vitest'
import { HOUR, MINUTE, many, ONE, Tenants } from '../../../test/support/jobs/tenants.ts'
import { familySettings } from '../options/options.ts'
import { Lister, type ListTimes } from './lister.ts'

let t: Tenants
beforeEach(() => {
  t = new Tenants()
})

const mostInAMinute = () =>
  Math.max(
    ...t.lists.map((from) => t.lists.filter((at) => at >= from && at <= from + MINUTE).length),
  )

describe('a list that fails', () => {
  it.each([
    ['throws', () => Promise.reject(new Error('down')), 'r down'],
    ['hangs', () => new Promise(() => {}), 'r list() took over 30000 ms.'],
    [
      'is not an array',
      () => ({ rows: [] }),
      expect.stringMatching(/^r list\(\) must return an array of rows, got /),
    ],
  ])('delays the tick, and is reported once, while it %s', async (_, fault, error) => {
    let isBroken = false
    const handle = t.start({ list: () => (isBroken ? (fault() as never) : t.table) })
    await t.until(HOUR - 1000)
    isBroken = true
    await t.until(HOUR + 14 * MINUTE)
    expect(await t.problems()).toEqual(['Rows not listed: r'])
    await t.settle(handle.refresh(), 2 * MINUTE)
    expect([t.starts, t.errors, await t.problems()]).toEqual([
      [],
      [error],
      ['Rows not listed: r', 'Job overdue: r:a'],
    ])
    isBroken = false
    await t.clock.advance(MINUTE)
    expect([t.starts, await t.problems()]).toEqual([['a@1'], []])
    expect(mostInAMinute()).toBeLessThanOrEqual(12)
  })

  it('is reported again every hour', async () => {
    t.start({
      list: () => Promise.reject(new Error(`down at ${Math.floor(t.clock.now() / HOUR)}`)),
    })
    await t.until(2.1 * HOUR)
    expect(t.errors).toEqual(['r down at 0', 'r down at 1', 'r down at 2'])
  })

  it('is logged again for a new outage with the same error, but not after a single success', async () => {
    const isUp = () => [3, 6, 7].includes(t.lists.length) || t.lists.length > 10
    const list = () => (isUp() ? t.table : Promise.reject(new Error('down')))
    t.start({ list, onError: undefined })
    await t.until(5 * MINUTE)
    const logged = expect.stringContaining('cannot list its rows: down')
    expect(t.warnings).toEqual([logged, logged])
  })

  it('is logged without onError, and loses no tick from before its first success', async () => {
    await t.until(HOUR - MINUTE)
    const list = () => (t.clock.now() < HOUR + MINUTE ? Promise.reject(new Error('down')) : t.table)
    t.start({ list, onError: undefined })
    await t.until(HOUR + MINUTE + 7000)
    expect([t.starts, t.warnings]).toEqual([
      ['a@1'],
      [
        'job-list: scheduleEach() of "r" cannot list its rows: down. This process starts none of their ticks until it can. Check list() and the engine.',
      ],
    ])
  })

  it('loses no tick if it is empty for a moment, and warns if it stays empty', async () => {
    const rows = (t.table = many(2))
    for (const _ of [1, 2]) t.start({ catchUp: false })
    await t.until(HOUR - 5000)
    t.table = []
    await t.until(HOUR + 10_000)
    t.table = rows
    await t.until(HOUR + MINUTE)
    expect([t.starts.sort(), await t.complaints()]).toEqual([['0@1', '1@1'], []])
    t.table = []
    await t.clock.advance(2 * MINUTE)
    expect(t.warnings[0]).toMatch(/^job-list: .* no longer returns any row, so 2 jobs/)
    expect((await t.row('0')).runs).toHaveLength(1)
  })
})

describe('the number of lists', () => {
  it('is two a minute while nothing is due, and a tick does not wait for the limit', async () => {
    t.table = [{ id: 'a', cron: '1 10 * * * *' }]
    t.job = () => t.starts.push(`at ${Math.floor(t.clock.now() / 1000)}`)
    t.start()
    await t.until(10 * MINUTE + 2000)
    expect([t.lists.length, t.starts[1]]).toEqual([22, 'at 601'])
  })

  it.each([
    ['a row that is due every second', () => t.table.push({ id: 'fast', cron: '* * * * * *' })],
    ['retries', () => (t.job = () => Promise.reject(new Error('boom')))],
    [
      'rows on every second',
      () => t.table.push(...many(60).map(({ id }) => ({ id, cron: `${id} * * * * *` }))),
    ],
  ])('stays within 12 a minute with %s, and delays others by 6 s at most', async (_, arrange) => {
    t.table = [{ id: 'a', cron: '*/2 * * * *' }]
    arrange()
    await t.until(1000)
    t.start({ retries: 100, retryDelayMs: 0 })
    await t.until(2 * MINUTE + 6200)
    expect(t.starts).toContain(`a@${2 / 60}`)
    await t.until(4 * MINUTE)
    expect(mostInAMinute()).toBeOneOf([11, 12])
  })

  it('lets no tick wait because a backlog has renewed its list', async () => {
    t.table = many(8, '*/10 * * * * *')
    t.job = () => t.work(1100)
    await t.until(1000)
    t.start({ concurrency: 1 })
    await t.until(2 * MINUTE + 9500)
    expect([t.starts.length, await t.complaints()]).toEqual([96, []])
    expect(mostInAMinute()).toBeLessThanOrEqual(14)
  })

  it('stays within 12 a minute if refresh is called in a loop', async () => {
    const handle = t.start()
    let refreshes = 0
    void (async () => {
      for (; t.clock.now() < 2 * MINUTE; refreshes++) await handle.refresh()
    })()
    await t.until(2 * MINUTE)
    expect([mostInAMinute() <= 12, refreshes > 18]).toEqual([true, true])
  })

  it("stays low when the engine's clock is set back", async () => {
    t.start()
    await t.until(HOUR - 5000)
    t.offsetMs = -10 * MINUTE
    t.lists.length = 0
    await t.until(HOUR + 10 * MINUTE + 1000)
    expect([t.starts, t.lists.length < 25]).toEqual([['a@1'], true])
  })
})

it('runs a row that is faster than list, each time for a tick from before the list', async () => {
  t.table = [{ id: 'a', everyMs: 5000 }]
  const ages: number[] = []
  let listedAt = 0
  t.job = ({ tick }) => ages.push(listedAt - tick.getTime())
  const list = async () => {
    const beganAt = t.clock.now()
    await t.work(5200)
    listedAt = beganAt
    return t.table
  }
  t.start({ list })
  await t.until(2 * MINUTE)
  expect([ages.length > 15, ages.filter((age) => age < 0 || age >= 5000)]).toEqual([true, []])
})

it('aborts a list in progress when it is stopped, and settles refresh', async () => {
  let signal: AbortSignal | undefined
  const list = (context: { signal: AbortSignal }) => {
    signal = context.signal
    return new Promise<never>(() => {})
  }
  const handle = t.start({ list })
  await t.until(1000)
  await t.settle(Promise.all([handle.refresh(), handle.stop(), handle.refresh()]))
  t.table = [{ id: 'a', cron: ONE }]
  await t.until(MINUTE)
  expect([signal?.aborted, t.lists.length, await t.complaints()]).toEqual([true, 1, []])
})

describe('refresh', () => {
  const seconds = () => t.lists.map((at) => Math.floor(at / 1000))

  it('lists at once, then every 6 s, and resolves when the rows have been applied', async () => {
    const handle = t.start()
    await t.until(1000)
    t.table = [{ id: 'b', cron: 'soon' }]
    await t.settle(handle.refresh(), 10)
    expect(t.errors).toHaveLength(1)
    await t.settle(handle.refresh(), 6000)
    await t.settle(handle.refresh(), 6000)
    expect(seconds()).toEqual([0, 1, 6, 12])
  })

  it('lists nothing after stop', async () => {
    const handle = t.start()
    await t.until(1000).then(() => t.settle(handle.stop()))
    expect([await t.settle(handle.refresh()), seconds()]).toEqual([undefined, [0]])
  })
})

it('does not call list if it is stopped while it reads the time', async () => {
  await t.settle(t.start().stop())
  expect([t.lists, await t.complaints()]).toEqual([[], []])
})

it('leaves no timer behind when it is stopped, and does not abort a finished list', async () => {
  const signals: AbortSignal[] = []
  const list = ({ signal }: { signal: AbortSignal }) => {
    signals.push(signal)
    return []
  }
  const handle = t.start({ list })
  await t.until(1000).then(() => t.settle(handle.stop()))
  expect([t.clock.timers, signals.map(({ aborted }) => aborted)]).toEqual([0, [false]])
})

it('applies the rows that list returned, even if the array changes meanwhile', async () => {
  t.table = many(150, 'soon')
  const list = () => {
    t.clock.setTimer(() => t.table.splice(0), 0)
    return t.table
  }
  t.start({ list })
  await t.until(1000)
  expect(t.errors).toHaveLength(150)
})

describe('the times of a list', () => {
  const OFFSET_MS = 5 * HOUR
  let lister: Lister
  let applied: ListTimes[]
  let failing: number[]
  let isDown: boolean
  beforeEach(async () => {
    ;[applied, failing, isDown, t.offsetMs] = [[], [], false, OFFSET_MS]
    await t.until(1000)
    const { runtime } = t.observer
    const list = () => (isDown ? Promise.reject(new Error('down')) : [])
    lister = new Lister(runtime, familySettings('r', { list }), runtime.stopping)
    void lister.run({
      receive: () => undefined,
      apply: async (_, times) => void applied.push(times),
      applied: () => {},
      fail: ({ failingMs }) => failing.push(failingMs),
    })
    await t.until(2000)
  })
  const local = () => applied.map(({ beganAt }) => beganAt - OFFSET_MS)

  it("are on the engine's clock, and show a gap only after an outage", async () => {
    await t.until(32_000)
    isDown = true
    await t.until(68_000)
    isDown = false
    await t.until(75_000)
    const [first, second, third] = [1000, 31_000, 73_000].map((at) => at + OFFSET_MS)
    expect(applied).toEqual([
      { scheduledAt: first, previousBeganAt: first, beganAt: first, followsGap: false },
      { scheduledAt: first, previousBeganAt: first, beganAt: second, followsGap: false },
      { scheduledAt: first, previousBeganAt: second, beganAt: third, followsGap: true },
    ])
    expect(failing).toEqual([30_000, 30_000, 36_000])
  })

  it('follow the earliest work that the latest list does not cover', async () => {
    for (const at of [1000, 20_000, 10_000, 15_000]) lister.demand(at + OFFSET_MS)
    await t.until(30_000)
    expect(local()).toEqual([1000, 10_000])
  })
})

describe('the row of a run', () => {
  it.each([1, 300])('is from after the previous run, at a latency of %i ms', async (delayMs) => {
    const pages: number[] = []
    t.table = [{ id: 'a', everyMs: 10_000, to: '1' }]
    t.job = async ({ row }) => {
      pages.push(Number(row.to))
      await t.work(12_000)
      t.table = [{ ...row, to: `${Number(row.to) + 1}` }]
    }
    // Lists that take long and never pause are in flight whenever a run ends.
    const list = async () => {
      const rows = t.table
      await t.work(2500)
      return rows
    }
    for (const _ of [1, 2]) t.start({ list, refreshMs: 100 }, [{ delayMs }])
    await t.until(5 * MINUTE)
    expect(pages.slice(0, 10)).toEqual([1, 2, 3, 4, 5, 6, 7, 8, 9, 10])
  })

  it.each([
    [0, 7100, 11],
    [1000, 24_100, 3],
    [10_000, 61_100, 2],
  ])(
    'with a list of %i ms, is at most %i ms old in a backlog, for %i lists a minute',
    async (listMs, ageMs, lists) => {
      const ages: number[] = []
      t.job = ({ row }) => {
        ages.push(t.clock.now() - Number(row.to))
        return t.work(2000)
      }
      const list = async () => {
        const to = `${t.clock.now()}`
        await t.work(listMs)
        return many(90, '1 0 * * *').map((row) => ({ ...row, to }))
      }
      t.start({ list, concurrency: 1 })
      await t.until(4 * MINUTE + 2 * listMs + 1000)
      expect(ages).toHaveLength(90)
      expect(Math.max(...ages)).toBeLessThanOrEqual(ageMs)
      const thirdMinute = t.lists.filter((time) => Math.floor(time / MINUTE) === 2)
      expect(thirdMinute.length).toBeLessThanOrEqual(lists)
    },
  )

  it.each([
    ['fails', () => Promise.reject(new Error('down'))],
    ['hangs', () => new Promise<never>(() => {})],
  ])('is not taken from an old list while list %s', async (_, outage) => {
    let isDown = false
    t.table = many(3, '1 0 * * *')
    t.job = () => t.work(10_000)
    t.start({ concurrency: 1, graceMs: MINUTE, list: () => (isDown ? outage() : t.table) })
    await t.until(MINUTE + 1000)
    isDown = true
    await t.until(3 * MINUTE)
    expect(t.starts).toHaveLength(1)
    isDown = false
    await t.until(4 * MINUTE)
    expect([t.starts.length, t.warnings]).toEqual([3, []])
  })
})

it.each([
  ['mysql2', (rows: unknown) => [rows, [{ name: 'id' }]], 'Return its first element.'],
  ['Sequelize', (rows: unknown) => [rows, { rowCount: 1 }], 'Return its first element.'],
  ['pg', (rows: unknown) => ({ rows }), 'Return its property rows.'],
  ['Supabase', (data: unknown) => ({ data, error: null }), 'Return its property data.'],
])('names the remedy if list returns the whole result of %s', async (_, wrap, remedy) => {
  t.start({ list: () => wrap(t.table) as never })
  await t.until(MINUTE)
  expect(await t.complaints()).toEqual([expect.stringContaining(remedy), 'Rows not listed: r'])
})
