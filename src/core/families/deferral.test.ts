import { schedule, scheduleEach } from 'holdfast/schedule'
import { beforeEach, describe, expect, it, vi } from 'vitest'
import { records, storeHistory } from '../../../test/support/jobs/jobs.ts'
import { DAY, HOUR, MINUTE, many, ONE, Tenants } from '../../../test/support/jobs/tenants.ts'
import { CONTROLS_NAME, readControls } from '../jobs/controls.ts'

let t: Tenants
beforeEach(async () => {
  t = new Tenants()
  t.table = many(6)
  await t.until(HOUR - 3 * MINUTE)
})

const defer = () => t.finish(t.observer.deferFamily('r'))
const resume = () => t.finish(t.observer.resumeFamily('r'))
const all = (hour = 1) => t.table.map(({ id }) => `${id}@${hour}`).sort()
const deferredNames = async () => (await t.observer.status()).deferredFamilies?.map((f) => f.name)

/** Starts replicas, and defers their family before its tick. */
async function startDeferred(replicas = 2, options: Parameters<Tenants['start']>[0] = {}) {
  const handles = Array.from({ length: replicas }, () => t.start(options))
  await t.until(HOUR - MINUTE)
  await defer()
  return () => t.finish(Promise.all(handles.map((handle) => handle.stop())))
}

describe('a deferral', () => {
  it('holds back every tick, including that of a new row, and then runs each once', async () => {
    await startDeferred()
    t.table.push({ id: 'new', cron: ONE })
    await t.until(HOUR + 10 * MINUTE)
    expect([t.starts, await t.complaints()]).toEqual([[], []])
    await resume()
    await t.clock.advance(10_000)
    expect([t.starts.sort(), await t.complaints()]).toEqual([all(), []])
  })

  it('applies from the moment it is stored, and lets the runs in progress finish', async () => {
    t.table = many(40)
    t.job = () => t.work(100)
    for (const _ of [1, 2]) t.start({ concurrency: 2 })
    await t.until(HOUR + 350)
    await defer()
    // A claim that has already read the controls still starts.
    await t.clock.advance(5)
    const started = t.starts.length
    await t.clock.advance(MINUTE)
    const jobs = await t.observer.jobs()
    expect(started).toBeLessThan(20)
    expect(jobs.flatMap(({ runs }) => runs.map(({ outcome }) => outcome))).toEqual(
      Array(started).fill('succeeded'),
    )
    await resume()
    await t.clock.advance(MINUTE)
    expect([t.starts.sort(), await t.complaints()]).toEqual([all(), []])
  })

  it('gives the reruns that it has held back a second series of attempts, but no third', async () => {
    t.table = many(1)
    t.job = () => Promise.reject(new Error('x'))
    t.start({ retries: 1 })
    await t.until(HOUR + MINUTE)
    for (const attempts of [4, 5]) {
      await defer()
      await t.finish(t.observer.retryFamily('r', { since: 0 }))
      await resume()
      await t.clock.advance(MINUTE)
      expect(t.starts).toHaveLength(attempts)
    }
  })

  it.each([
    ['no deferral', 0, 3],
    ['a deferral that had ended before the rerun', 1, 3],
    ['a deferral that the rerun has waited for', 2, 4],
  ])('ignores a resumption that changes nothing, after %s', async (_, order, attempts) => {
    t.table = many(1)
    t.job = () => Promise.reject(new Error('x'))
    const { holdfast } = t.start({ retries: 1 })
    await t.until(HOUR + MINUTE)
    await t.finish(holdfast.close())
    if (order > 0) await defer()
    if (order === 1) await resume()
    await t.clock.advance(1000)
    await t.finish(t.observer.retryFamily('r', { since: 0 }))
    if (order === 2) await resume()
    expect(await resume()).toEqual({ status: 'unchanged' })
    t.start({ retries: 1 })
    await t.clock.advance(MINUTE)
    expect(t.starts).toHaveLength(attempts)
  })

  it('holds back retries and requests', async () => {
    t.table = [...many(1), { id: 'b', cron: '0 9 * * *' }]
    t.job = ({ row, attempt }) => row.id === '0' && attempt === 1 && Promise.reject(new Error('x'))
    t.start({ retries: 1, retryDelayMs: MINUTE })
    await t.until(HOUR + 10_000)
    await defer()
    expect(await t.finish(t.observer.runJob('r:b'))).toEqual({ status: 'pending' })
    await t.until(HOUR + 5 * MINUTE)
    expect(t.starts).toEqual(['0@1'])
    await resume()
    await t.clock.advance(10_000)
    expect([t.starts.length, await t.problems()]).toEqual([3, []])
  })

  it('runs only the latest of several ticks after a deployment, and none of a deleted or paused row', async () => {
    t.table = many(4, '*/10 * * * *')
    const stop = await startDeferred()
    await t.until(HOUR + 5 * MINUTE).then(stop)
    t.start()
    await t.finish(t.observer.pauseJob('r:2'))
    await t.until(HOUR + 22 * MINUTE)
    t.table.pop()
    await t.until(HOUR + 31 * MINUTE)
    await resume()
    await t.clock.advance(2 * MINUTE)
    expect([t.starts.sort(), await t.complaints()]).toEqual([['0@1.5', '1@1.5'], []])
    expect((await t.row('0')).skipped).toEqual([
      { from: HOUR, to: HOUR + 20 * MINUTE, reason: 'missed' },
    ])
    expect(await t.row('3')).toHaveProperty('offSince')
  })

  it('skips the tick of a pause while a request waits, even if a second pause follows', async () => {
    t.table = many(1)
    await startDeferred(1)
    await t.finish(t.observer.runJob('r:0', { timeoutMs: 0 }))
    for (const _ of [1, 2]) {
      await t.finish(t.observer.pauseJob('r:0'))
      await t.clock.advance(2 * MINUTE)
      await t.finish(t.observer.resumeJob('r:0'))
      await t.clock.advance(MINUTE)
    }
    await resume()
    await t.clock.advance(MINUTE)
    expect(await t.row('0')).toMatchObject({
      runs: [{ manual: true }],
      skipped: [{ from: HOUR, to: HOUR, reason: 'paused' }],
    })
  })

  it('leaves a plain job with the name of the family alone', async () => {
    const job = vi.fn()
    schedule(t.machine(), 'r', { cron: ONE }, job)
    await startDeferred(1)
    await t.until(HOUR + 1000)
    expect([job.mock.calls.length, t.starts]).toEqual([1, []])
    expect(await t.observer.job('r')).not.toHaveProperty('deferredAt')
  })

  it('still stores edits, and switches off a row without a timing', async () => {
    await startDeferred(1)
    t.table = [
      { id: '0', cron: null },
      { id: '1', cron: '0 9 * * *' },
    ]
    await t.until(HOUR + 2 * MINUTE)
    expect([await t.row('0'), await t.row('1')]).toMatchObject([
      { offSince: expect.any(Number) },
      { nextTick: 9 * HOUR },
    ])
  })

  it('makes no more calls of the engine than an idle family', async () => {
    t.table = many(50)
    const { holdfast } = t.start()
    const spies = [vi.spyOn(holdfast.engine, 'acquire'), vi.spyOn(records(holdfast), 'read')]
    const callsUntil = async (time: number) => {
      for (const spy of spies) spy.mockClear()
      await t.until(time)
      return spies.map((spy) => spy.mock.calls.length)
    }
    await t.until(HOUR - MINUTE - 15_000)
    const idle = await callsUntil(HOUR - 15_000)
    await defer()
    await t.until(HOUR + 2 * MINUTE + 15_000)
    expect(await callsUntil(HOUR + 3 * MINUTE + 15_000)).toEqual(idle)
  })
})

describe('a list that lacks rows during a deferral loses no tick', () => {
  async function expectAllAfterResuming() {
    t.table = many(6)
    await resume()
    await t.clock.advance(MINUTE)
    expect([t.starts.sort(), await t.complaints()]).toEqual([all(), []])
  }

  it('in a process that has seen them', async () => {
    await startDeferred()
    await t.until(HOUR + MINUTE)
    t.table = many(2)
    await t.clock.advance(5 * MINUTE)
    await expectAllAfterResuming()
  })

  it('if the list is corrected just after a resumption that is long after the last list', async () => {
    await startDeferred(1)
    await t.until(HOUR + MINUTE)
    t.table = many(2)
    await t.clock.advance(5 * MINUTE)
    await t.until((t.lists.at(-1) as number) + 29_000).then(resume)
    await t.clock.advance(5000)
    t.table = many(6)
    await t.clock.advance(2 * MINUTE)
    expect([t.starts.sort(), await t.complaints()]).toEqual([all(), []])
  })

  it.each([2, 0])('in a new process that lists %i, and the rest only once resumed', async (n) => {
    const stop = await startDeferred()
    await t.until(HOUR + MINUTE).then(stop)
    t.table = many(n)
    t.start()
    await t.clock.advance(5 * MINUTE)
    await expectAllAfterResuming()
  })
})

describe('status during a deferral', () => {
  it('lists it, and lets its rows become overdue with that cause', async () => {
    t.table = many(1)
    await startDeferred(1)
    await t.until(HOUR + 16 * MINUTE)
    const { problems, deferredFamilies, jobs } = await t.observer.status()
    expect(deferredFamilies).toEqual([{ name: 'r', ageMs: 17 * MINUTE }])
    expect(jobs).toMatchObject([{ deferredAt: HOUR - MINUTE, overdue: true, paused: false }])
    expect(problems).toMatchObject([{ type: 'job-overdue', cause: 'family "r" is deferred' }])
    expect(problems[0]).not.toHaveProperty('command')
  })

  it.each([
    ['', ['r']],
    ['r', ['r']],
    ['r:', ['r']],
    ['r:0', ['r']],
    ['re', undefined],
  ])('with the prefix "%s" lists %j', async (prefix, names) => {
    await startDeferred(1)
    const { deferredFamilies } = await t.observer.status({ prefix })
    expect(deferredFamilies?.map(({ name }) => name)).toEqual(names)
  })

  it('reports a process that ignores it, until the family is deferred again', async () => {
    const stop = await startDeferred(1)
    await stop()
    const ignoring = t.machine()
    vi.spyOn(records(ignoring), 'read').mockImplementation((kind, name) =>
      records(t.observer).read(kind, name === CONTROLS_NAME ? 'nothing' : name),
    )
    scheduleEach(ignoring, 'r', { list: () => t.table }, () => {})
    await t.until(HOUR + MINUTE)
    expect((await t.observer.status()).problems).toMatchObject([
      { type: 'jobs-unreadable', title: 'Deferral ignored', names: ['r'] },
    ])
    expect([await defer(), await t.problems()]).toEqual([{ status: 'unchanged' }, []])
    expect((await t.row('0')).deferredAt).toBe(HOUR - MINUTE)
  })
})

describe('after data loss', () => {
  const loseAll = () => Promise.all([t.loseHistories(), t.overwriteControls('{}')])

  it('a process restores the deferral, and the ticks run once it has ended', async () => {
    await startDeferred()
    await t.until(HOUR + MINUTE).then(loseAll)
    await t.clock.advance(4000)
    expect(await deferredNames()).toEqual(['r'])
    await t.clock.advance(5 * MINUTE)
    expect([t.starts, (await t.observer.jobs()).length]).toEqual([[], 6])
    await resume()
    await t.clock.advance(10_000)
    expect([t.starts.sort(), await t.complaints()]).toEqual([all(), []])
  })

  it('a resumption that comes before the restoration wins', async () => {
    await startDeferred()
    await t.until(HOUR + MINUTE).then(() => t.overwriteControls('{}'))
    expect(await resume()).toEqual({ status: 'unchanged' })
    await t.clock.advance(15_000)
    expect([t.starts.sort(), await deferredNames()]).toEqual([all(), undefined])
  })

  it('so does one that finds no job', async () => {
    await startDeferred()
    await t.until(HOUR + MINUTE).then(loseAll)
    expect(await resume()).toEqual({ status: 'unknown' })
    await t.clock.advance(3 * MINUTE)
    expect([t.starts.sort(), await deferredNames()]).toEqual([all(), undefined])
  })

  it('a process restores a resumption, if the engine returns to the deferral', async () => {
    await startDeferred(1)
    const stale = JSON.stringify({ jobs: [...(await readControls(t.observer.runtime))] })
    await resume()
    await t.clock.advance(4000).then(() => t.overwriteControls(stale))
    await t.until(HOUR + 1000)
    expect([t.starts.sort(), await deferredNames()]).toEqual([all(), undefined])
  })

  it("a new deferral wins over a lost resumption, even if the engine's clock is behind", async () => {
    await startDeferred(1).then(resume)
    await t.clock.advance(4000)
    t.offsetMs = -10 * MINUTE
    await t.overwriteControls('{}')
    await t.clock.advance(4000).then(defer)
    await t.clock.advance(12 * MINUTE)
    expect([t.starts, await deferredNames()]).toEqual([[], ['r']])
  })

  it("a resumption wins even if the engine's clock has been set back", async () => {
    await startDeferred(1)
    await t.clock.advance(4000)
    t.offsetMs = -10 * MINUTE
    await t.overwriteControls('{}')
    await t.clock.advance(4000)
    expect(await resume()).toEqual({ status: 'changed' })
    await t.clock.advance(10_000)
    expect(await deferredNames()).toBeUndefined()
  })
})

describe('deferFamily and resumeFamily', () => {
  const addRow = (family: string, name = `${family}:a`) =>
    storeHistory(t.observer, name, { row: { family, graceMs: 0, listedAt: 0 } })
  const entries = async () => [...(await readControls(t.observer.runtime)).keys()]

  it('say whether they have changed anything', async () => {
    await addRow('r')
    const results = [await resume(), await defer(), await defer(), await resume(), await resume()]
    expect(results.map(({ status }) => status).join()).toBe(
      'unchanged,changed,unchanged,changed,unchanged',
    )
  })

  it('do not know a name without jobs, even if other jobs have its prefix', async () => {
    await Promise.all([storeHistory(t.observer, 'r:plain', {}), addRow('r:sub')])
    const unknown = { status: 'unknown' }
    expect([await defer(), await entries(), await resume()]).toEqual([unknown, [], unknown])
  })

  it('can end a deferral whose histories are gone', async () => {
    await addRow('r').then(defer)
    await t.loseHistories()
    expect([await resume(), await deferredNames()]).toEqual([{ status: 'changed' }, undefined])
  })

  it('keep a deferral through the controls of other jobs, and forget a resumption after 90 days', async () => {
    await Promise.all(['r', 'resumed'].map((family) => addRow(family)))
    await defer()
    await t.finish(t.observer.resumeFamily('resumed'))
    t.offsetMs = 91 * DAY
    await addRow('other')
    await t.finish(t.observer.pauseJob('other:a'))
    expect(await entries()).toHaveLength(3)
    await t.finish(t.observer.resumeFamily('other'))
    expect((await entries()).map((key) => key.split('/').at(-1))).toEqual(['other:a', 'r', 'other'])
  })

  it('work when pauses have filled the shared record, and refuse beyond their own room', async () => {
    const fill = (length: number) =>
      t.overwriteControls(
        JSON.stringify({
          jobs: [['x'.repeat(length), { revision: 1, pausedAt: 1, requests: [] }]],
        }),
      )
    await addRow('r')
    await fill(550_000)
    await expect(defer()).rejects.toThrow(/^Family "r" cannot be controlled, because too many/)
    await fill(500_000)
    expect([await defer(), await resume()]).toEqual([{ status: 'changed' }, { status: 'changed' }])
  })

  it('reject an invalid name, and an engine without records', async () => {
    await expect(t.observer.deferFamily('')).rejects.toThrow('name must not be empty.')
    await expect(t.machineWithoutRecords().resumeFamily('r')).rejects.toMatchObject({
      code: 'HOLDFAST_UNSUPPORTED',
    })
  })
})
