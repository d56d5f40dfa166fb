import type { JobRun } from 'holdfast'
import { beforeEach, describe, expect, it, vi } from 'vitest'
import { runOf, T1, T2 } from '../../../test/support/jobs/job-history.ts'
import { records, storeHistory } from '../../../test/support/jobs/jobs.ts'
import { DAY, HOUR, MINUTE, many, Tenants } from '../../../test/support/jobs/tenants.ts'
import { CONTROLS_NAME, readControls } from '../jobs/controls.ts'
import { MANUAL_TIMING } from '../jobs/history.ts'

let t: Tenants
beforeEach(async () => {
  t = new Tenants()
  await t.until(HOUR - MINUTE)
})

const retry = (since = 0, holdfast = t.observer) => t.finish(holdfast.retryFamily('r', { since }))

describe('after an outage', () => {
  let sent: string[]
  let isDown: boolean
  const ticks = (hour: number) => t.table.map(({ id }) => `${id}@${hour}`)
  beforeEach(() => {
    ;[sent, isDown, t.table] = [[], true, many(40, '0 * * * *')]
    t.job = ({ row, tick }) => {
      if (isDown) throw new Error(`503 for tenant ${row.id}`)
      sent.push(`${row.id}@${tick.getTime() / HOUR}`)
    }
  })

  it('every tick succeeds once, even if the call is made twice at once and again later', async () => {
    for (const _ of [1, 2]) t.start()
    await t.until(HOUR + 3 * MINUTE)
    isDown = false
    const calls = [t.observer, t.machine()].map((each) => each.retryFamily('r', { since: HOUR }))
    const result = { jobs: 40, requested: 40, skipped: 0 }
    expect(await t.finish(Promise.all(calls))).toEqual([result, result])
    expect((await readControls(t.observer.runtime)).size).toBe(1)
    await t.clock.advance(12_000)
    expect([sent.sort(), await t.problems()]).toEqual([ticks(1).sort(), []])
    expect(await retry()).toEqual({ jobs: 40, requested: 0, skipped: 0 })
    await t.clock.advance(MINUTE)
    expect(sent).toHaveLength(40)
  })

  it('a rerun takes the place of a pending retry', async () => {
    t.start({ retries: 1, retryDelayMs: 5 * MINUTE })
    await t.until(HOUR + MINUTE)
    isDown = false
    await retry()
    await t.clock.advance(7 * MINUTE)
    expect(sent.sort()).toEqual(ticks(1).sort())
  })

  it('a second call soon after the first also reaches the processes', async () => {
    t.start()
    await t.until(HOUR + 3 * MINUTE)
    await retry()
    await t.clock.advance(12_000)
    isDown = false
    await retry()
    await t.clock.advance(12_000)
    expect([t.starts.length, sent.length]).toEqual([120, 40])
  })

  describe('and a deferral over the next tick and a deployment', () => {
    beforeEach(async () => {
      t.table = many(3, '0 * * * *')
      const replica = t.start()
      await t.until(HOUR + MINUTE)
      await t.finish(t.observer.deferFamily('r'))
      await t.finish(replica.stop())
      await t.until(2 * HOUR + MINUTE)
      t.start()
      isDown = false
    })

    it('a call before the resumption runs both ticks', async () => {
      expect(await retry()).toEqual({ jobs: 3, requested: 3, skipped: 0 })
      await t.clock.advance(MINUTE)
      expect(sent).toEqual([])
      await t.finish(t.observer.resumeFamily('r'))
      await t.clock.advance(MINUTE)
      expect([sent.sort(), await t.problems()]).toEqual([[...ticks(1), ...ticks(2)].sort(), []])
    })

    it('a call after the resumption counts the failures that it omits', async () => {
      await t.finish(t.observer.resumeFamily('r'))
      await t.clock.advance(MINUTE)
      expect(await retry()).toEqual({ jobs: 3, requested: 0, skipped: 3 })
    })
  })
})

describe('retryFamily', () => {
  const row = { family: 'r', graceMs: 0, listedAt: 0 }
  const failed = (tick: number, fields: Partial<JobRun> = {}) =>
    runOf(tick, { outcome: 'failed', ...fields })
  const store = (runs: JobRun[], fields = {}, name = 'r:a') =>
    storeHistory(t.observer, name, { row, runs, ...fields })
  const requested = async (id = 'a') => (await t.row(id)).requested.map(({ tick }) => tick)
  const off = { row: { ...row, off: { since: 1, timing: MANUAL_TIMING } }, schedule: MANUAL_TIMING }
  const paused = { controls: { revision: 1, pausedAt: 1, requests: [] } }
  const cancelled = { revision: 5, fence: 0 }
  const pending = { revision: 5, requests: [{ requestedAt: 3, tick: T1 }] }

  it.each([
    ['the latest of two failures', [failed(T2), failed(T1)], {}, [T2], 1],
    ['a run whose process was killed', [runOf(T1, { outcome: 'running' })], {}, [T1], 0],
    ['a tick that already has a request', [failed(T1)], { controls: pending }, [T1], 0],
    ['a cancelled request again', [failed(T1)], { controls: { ...pending, cancelled } }, [T1], 0],
    ['no failure that a later tick has superseded', [runOf(T2), failed(T1)], {}, [], 1],
    ['no tick that a retry has repaired', [runOf(T1, { attempt: 2 }), failed(T1)], {}, [], 0],
    ['no failure from before since', [failed(T1 - 1001)], {}, [], 0],
    ['nothing of a paused job', [failed(T1)], paused, [], 1],
    ['nothing of a row that is off', [failed(T1)], off, [], 1],
  ])('requests %s', async (_, runs, fields, ticks, skipped) => {
    await store(runs, fields)
    expect(await retry(T1)).toEqual({ jobs: 1, requested: ticks.length, skipped })
    expect(await requested()).toEqual(ticks)
  })

  it('obeys a pause that no process has copied, and does not hide a later one', async () => {
    await Promise.all([store([failed(T1)]), store([failed(T1)], {}, 'r:b')])
    await t.finish(t.observer.pauseJob('r:a'))
    expect(await retry()).toEqual({ jobs: 2, requested: 1, skipped: 1 })
    await t.finish(t.observer.pauseJob('r:b'))
    expect(await t.row('b')).toMatchObject({ paused: true, requested: [{ tick: T1 }] })
  })

  it('counts a job as skipped while it runs', async () => {
    const lease = await t.observer.mutex('r:a').acquire()
    const running = runOf(T1, { outcome: 'running', attempt: 2, identity: lease.identity })
    const runs = [running, failed(T1)]
    const value = JSON.stringify({ cursor: 0, schedule: MANUAL_TIMING, skipped: [], row, runs })
    const record = { kind: 'job', value, keepMs: DAY, sequence: 1 } as const
    await records(t.observer).write(lease.keepAlive.entry, record)
    expect(await retry()).toEqual({ jobs: 1, requested: 0, skipped: 1 })
  })

  it('waits for a failed job whose mutex is unavailable, without holding up other controls', async () => {
    await Promise.all([store([failed(T2), failed(T1)]), store([], {}, 'r:b')])
    await t.observer.mutex('r:a', { lockDelayMs: 15_000, ttlMs: 5000, renew: false }).acquire()
    const call = t.machine().retryFamily('r', { since: 0 })
    await t.clock.advance(10_000)
    expect(await t.settle(t.observer.pauseJob('r:b'), 0)).toEqual({ status: 'changed' })
    expect(await t.finish(call)).toEqual({ jobs: 2, requested: 1, skipped: 1 })
  })

  it('requests every rerun on a server that takes seconds to reply', async () => {
    await Promise.all(many(10).map(({ id }) => store([failed(T1)], {}, `r:${id}`)))
    const caller = t.machine({ plan: [{ operations: ['acquire'], delayMs: 1500 }] })
    expect(await retry(0, caller)).toEqual({ jobs: 10, requested: 10, skipped: 0 })
  })

  it.each([
    ['has succeeded', () => store([runOf(T1, { attempt: 2 }), failed(T1)]), 0],
    ['has been superseded', () => store([runOf(T2), failed(T1)]), 1],
    ['has lost its history', () => t.overwrite('r:a', '{}'), 0],
  ])('requests no tick that %s since the first read', async (_, change, skipped) => {
    await store([failed(T1)])
    const caller = t.machine()
    const acquire = caller.engine.acquire.bind(caller.engine)
    vi.spyOn(caller.engine, 'acquire').mockImplementationOnce(async (claim) => {
      await change()
      return await acquire(claim)
    })
    expect(await retry(0, caller)).toEqual({ jobs: 1, requested: 0, skipped })
  })

  it('leaves plain jobs and other families with the same prefix alone', async () => {
    await store([failed(T1)], { row: undefined }, 'r:plain')
    await store([failed(T1)], { row: { ...row, family: 'r:sub' } }, 'r:sub:a')
    expect(await retry()).toEqual({ jobs: 0, requested: 0, skipped: 0 })
    expect((await readControls(t.observer.runtime)).size).toBe(0)
  })

  it('rejects if a write is refused, and still notifies the processes of the other requests', async () => {
    await Promise.all([store([failed(T1)]), store([failed(T1)], {}, 'r:b')])
    const caller = t.machine()
    const spy = vi.spyOn(records(caller), 'write')
    spy.mockImplementation(
      async (entry, record) =>
        entry.name !== 'r:a' && (await records(t.observer).write(entry, record)),
    )
    await expect(retry(0, caller)).rejects.toMatchObject({ code: 'HOLDFAST_LEASE_LOST' })
    expect([await requested(), await requested('b')]).toEqual([[], [T1]])
    expect(spy.mock.lastCall?.[0].name).toBe(CONTROLS_NAME)
  })

  describe('with many jobs', () => {
    beforeEach(() =>
      Promise.all(
        many(70).map(({ id }) => store([failed(T1)], {}, `r:${String(id).padStart(2, '0')}`)),
      ),
    )

    it('yields its progress, and can continue after a name', async () => {
      const batches = t.observer.retryFamilyInBatches('r', { since: 0 }, { after: 'r:29' })
      const totals = { skipped: 0, total: 40 }
      expect([await t.finish(batches.next()), await t.finish(batches.next())]).toMatchObject([
        { value: { jobs: 32, requested: 32, checked: 32, last: 'r:61', ...totals } },
        { value: { jobs: 40, requested: 40, checked: 40, last: 'r:69', ...totals } },
      ])
      expect([await requested('29'), await requested('30')]).toEqual([[], [T1]])
    })

    it('rejects if a job stays locked, but first requests all others, and yields no position past it', async () => {
      for (const id of ['00', '40']) await t.observer.mutex(`r:${id}`).acquire()
      const startedAt = t.clock.now()
      const first = t.machine().retryFamilyInBatches('r', { since: 0 }).next()
      await expect(t.finish(first)).rejects.toMatchObject({
        code: 'HOLDFAST_ACQUIRE_TIMEOUT',
        message: expect.stringMatching(/"r:00".*Repeat the call before you resume the family/),
      })
      expect(t.clock.now() - startedAt).toBeLessThan(31_000)
      expect((await t.observer.jobs()).filter((job) => job.requested.length > 0)).toHaveLength(68)
    })

    it('lets other controls through between its batches, and stops when its signal aborts', async () => {
      const controller = new AbortController()
      const caller = t.machine({ plan: [{ delayMs: 20 }] })
      const call = caller.retryFamily('r', { since: new Date(0), signal: controller.signal })
      while ((await requested('00')).length === 0) await t.clock.advance(5)
      await t.finish(t.observer.pauseJob('r:69'))
      controller.abort(new Error('stop'))
      await expect(t.finish(call)).rejects.toThrow('stop')
      expect(await retry()).toEqual({ jobs: 70, requested: 69, skipped: 1 })
    })
  })

  it.each([
    [undefined, 'retryFamily() needs the option since. For the last hour, pass'],
    [{}, 'since must be a Date, a Temporal.Instant or Unix milliseconds, got undefined.'],
    [{ since: null }, 'since must be a Date, a Temporal.Instant or Unix milliseconds, got null.'],
    [{ since: [] }, 'since must be a Date, a Temporal.Instant or Unix milliseconds'],
    [{ since: '2h' }, 'since must be a Date, a Temporal.Instant or Unix milliseconds, got "2h".'],
    [{ since: new Date('x') }, 'since must be a Date, a Temporal.Instant or Unix milliseconds'],
    [{ since: 7_200_000 }, 'since is over 20 years ago, got 7200000.'],
    [{ since: 1_800_000_000 }, 'For failures of any age, pass 0.'],
    [{ since: 1_900_000_000_000 }, 'since is in the future'],
  ])('rejects the options %j', async (options, message) => {
    t.offsetMs = 1_800_000_000_000
    await expect(t.observer.retryFamily('r', options as never)).rejects.toThrow(message)
    expect(await retry(0)).toMatchObject({ jobs: 0 })
  })
})
