import { EngineError } from 'holdfast'
import { beforeEach, describe, expect, it, vi } from 'vitest'
import { JobCluster, records } from '../../../test/support/jobs/jobs.ts'
import { HOUR } from '../../../test/support/jobs/tenants.ts'
import { CONTROLS_NAME } from '../../core/jobs/controls.ts'
import { familySettings } from '../options/options.ts'
import { Lister } from './lister.ts'
import { Slots } from './slots.ts'

/** The lister is created at this time. The times in the tests are relative to it. */
const START = HOUR

let cluster: JobCluster
let stop: AbortController
let lister: Lister
let list: () => unknown
let calls: number[]
let applied: { rows: readonly unknown[]; followsGap: boolean }[]
let errors: unknown[]
beforeEach(async () => {
  cluster = new JobCluster()
  await cluster.clock.advance(START)
  stop = new AbortController()
  list = () => []
  calls = []
  applied = []
  errors = []
  const settings = familySettings('r', {
    refreshMs: 30_000,
    list: () => {
      calls.push(cluster.clock.now() - START)
      return list() as never
    },
  })
  lister = new Lister(cluster.observer.runtime, settings, stop.signal)
})

const until = (time: number) => cluster.clock.advance(START + time - cluster.clock.now())
const failingList = () => Promise.reject(new Error('down'))

function start(handlers: Partial<Parameters<Lister['run']>[0]> = {}): Promise<void> {
  void lister.run({
    receive: () => undefined,
    apply: async (rows, { followsGap }) => void applied.push({ rows, followsGap }),
    applied: () => {},
    fail: ({ error }) => errors.push(error),
    ...handlers,
  })
  return until(0)
}

describe('a list that fails', () => {
  it('lets no run start before the first success', async () => {
    list = failingList
    await start()
    expect(lister.checkRecent()).toBe(false)
  })

  it('is retried every 6 s, even if the next work is due later', async () => {
    list = failingList
    await start()
    lister.demandNext()
    lister.demand(START + 20_000)
    await until(12_000)
    expect(calls).toEqual([0, 0, 6000, 12_000])
  })

  it('leaves a gap only if it delays the next success by more than 6 s', async () => {
    await start()
    list = () => ([36_000, 78_000].includes(calls.at(-1) as number) ? [] : failingList())
    await until(78_000)
    expect(applied.map(({ followsGap }) => followsGap)).toEqual([false, false, true])
  })
})

describe.each([
  { listMs: 100, renewAt: 6100, recentUntil: 7300 },
  { listMs: 1000, renewAt: 21_000, recentUntil: 24_000 },
])('a backlog with a list of $listMs ms', ({ listMs, renewAt, recentUntil }) => {
  beforeEach(() => {
    list = () => cluster.work(listMs).then(() => [])
  })

  it(`calls list again at ${renewAt} ms`, async () => {
    await start()
    for (const time of [listMs, renewAt - 1, renewAt]) {
      await until(time)
      expect(lister.checkRecent()).toBe(true)
    }
    await until(renewAt)
    expect(calls).toEqual([0, renewAt])
  })

  it(`starts runs until ${recentUntil} ms if the next list hangs`, async () => {
    await start()
    list = () => new Promise(() => {})
    await until(recentUntil)
    expect(lister.checkRecent()).toBe(true)
    await until(recentUntil + 1)
    expect(lister.checkRecent()).toBe(false)
  })
})

it('calls list when the earliest work is due, in whatever order the rows ask', async () => {
  await start()
  for (const dueAt of [20_000, 10_000, 15_000]) lister.demand(START + dueAt)
  await until(10_000)
  expect(calls).toEqual([0, 10_000])
})

it('does not call list again for a run that asks to start while a list is applied', async () => {
  await start({ apply: async () => void lister.checkRecent() })
  await until(59_000)
  expect(calls).toEqual([0, 30_000])
})

it('does not call list early for a slot that no row is waiting for', async () => {
  const slots = new Slots(cluster.observer.runtime, 1, () => lister.checkRecent())
  await start()
  slots.request(START, () => {})
  await until(10_000)
  slots.release()
  await until(29_000)
  expect(calls).toEqual([0])
})

it('does not call list if it is stopped just after it has read the controls', async () => {
  const receive = (): undefined => {
    stop.abort()
  }
  await start({ receive })
  expect(calls).toEqual([])
  expect(errors).toEqual([])
})

it('keeps the process alive while list is pending', async () => {
  const setTimer = vi.spyOn(cluster.clock, 'setTimer')
  list = () => new Promise(() => {})
  await start()
  expect(setTimer).toHaveBeenLastCalledWith(expect.any(Function), 30_000, true)
})

describe('a failed read of the controls', () => {
  function failControls(error: Error): void {
    const store = records(cluster.observer)
    const read = store.read.bind(store)
    vi.spyOn(store, 'read').mockImplementation((kind, name) =>
      name === CONTROLS_NAME ? Promise.reject(error) : read(kind, name),
    )
  }
  const engineError = (problem: string, transient: boolean) =>
    new EngineError({ engine: 'memory', operation: 'read', outcome: 'unknown', problem, transient })

  it('does not prevent the list if a permission is missing', async () => {
    failControls(engineError('permission denied', false))
    await start()
    expect(calls).toEqual([0])
    expect(errors).toEqual([])
  })

  it('fails the list in an outage, because the family may be deferred', async () => {
    failControls(engineError('shard is down', true))
    await start()
    await until(cluster.observer.runtime.requestTimeoutMs + 1000)
    expect(calls).toEqual([])
    expect(String(errors[0])).toContain('shard is down')
  })
})

describe('the result of list', () => {
  it.each([
    ['two rows without an id', [{}, {}]],
    ['three arrays', [[], [], []]],
    ['an array and a row', [[], { id: 'a' }]],
  ])('is applied row by row if it has %s', async (_, rows) => {
    list = () => rows
    await start()
    expect(applied).toEqual([{ rows, followsGap: false }])
  })

  it.each([
    ['nothing', undefined, 'got undefined.'],
    ['the result of a query', { rows: [] }, 'Return its property rows.'],
    [
      'rows with undefined fields',
      [[{ id: 'a' }], undefined],
      'got [rows, fields], as from mysql2 or Sequelize. Return its first element.',
    ],
  ])('is rejected if it is %s', async (_, result, ending) => {
    list = () => result
    await start()
    expect(applied).toEqual([])
    expect(errors[0]).toBeInstanceOf(TypeError)
    expect(String(errors[0]).slice(-ending.length)).toBe(ending)
  })
})
