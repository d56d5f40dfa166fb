import { EngineError, type Holdfast, type Lease, type LongHoldLimit } from 'holdfast'
import { runTick, schedule, scheduleEach } from 'holdfast/schedule'
import { webLocks } from 'holdfast/web-locks'
import { describe, expect, it, vi } from 'vitest'
import { JobCluster, warningsOf } from '../../../test/support/jobs/jobs.ts'
import { runInProgress } from '../../../test/support/jobs/write-history.ts'
import { watch } from '../../../test/support/simulation/rig.ts'
import { MAX_DIRECT_CALLS } from '../backpressure/admission.ts'
import { groupProblems } from './groups.ts'

const MINUTE_MS = 60_000
const LIMIT = { longHoldMs: MINUTE_MS }
const SHORT = { timeoutMs: 5000 }
const nothing = () => {}
const hang = () => new Promise<never>(nothing)

function setUp() {
  const cluster = new JobCluster()
  const { clock, observer } = cluster
  const warnings: string[] = []
  const machine = (label: string) => warningsOf(cluster.machine({ label }), warnings)
  const every = (ms: number, call: () => Promise<unknown>) => {
    watch(call())
    clock.setTimer(() => every(ms, call), ms)
  }
  const blamed = async (longHoldMs: LongHoldLimit, prefix?: string) =>
    (await observer.status({ longHoldMs, prefix })).problems.map(({ names }) => names[0])
  const [worker, web] = [machine('worker'), machine('web')]
  const work = (ms: number) => () => cluster.work(ms)
  return { cluster, clock, observer, worker, web, warnings, every, blamed, work }
}

type Scene = ReturnType<typeof setUp>
type Lockable = { acquire(): Promise<Lease>; run(work: () => unknown): Promise<unknown> }

describe('a stuck lock whose callers give up early', () => {
  const HOLDERS: Record<string, (lock: Lockable) => Promise<unknown>> = {
    hung: (lock) => lock.run(hang),
    leaked: (lock) => lock.acquire(),
  }
  const mutex = (holdfast: Holdfast) => holdfast.mutex('m')
  const CALLERS: Record<string, [(of: Holdfast) => Lockable, (t: Scene) => Promise<unknown>]> = {
    'run with a timeout': [mutex, ({ web }) => mutex(web).run(nothing, SHORT)],
    'run with an abort': [
      mutex,
      ({ web, clock }) => {
        const controller = new AbortController()
        clock.setTimer(() => controller.abort(), 5000)
        return mutex(web).run(nothing, { signal: controller.signal })
      },
    ],
    tryRun: [mutex, ({ web }) => mutex(web).tryRun(nothing)],
    once: [mutex, ({ web }) => web.once('m', nothing, SHORT)],
    all: [mutex, ({ web }) => web.all(['a', 'm']).run(nothing, SHORT)],
    'a writer': [
      (holdfast) => holdfast.readWriteLock('m').read,
      ({ web }) => web.readWriteLock('m').write.run(nothing, SHORT),
    ],
  }

  describe.each(Object.entries(HOLDERS))('with a %s holder', (_, hold) => {
    it.each(Object.entries(CALLERS))('is reported for %s', async (_, [lockOf, call]) => {
      const t = setUp()
      const { clock, observer } = t
      watch(hold(lockOf(t.worker)))
      await clock.advance(10)
      t.every(2000, () => call(t))
      await clock.advance(MINUTE_MS - 20)
      expect(await t.blamed(MINUTE_MS)).toEqual([])
      await clock.advance(10)

      const holder = (await observer.inspect('m'))?.holders[0]
      expect(holder?.about.label).toBe('worker')
      expect((await observer.status(LIMIT)).problems).toMatchObject([
        {
          type: 'long-hold',
          names: ['m'],
          ageMs: MINUTE_MS,
          hold: { name: 'm', holder },
          rootBlocker: { type: 'holder', lock: 'm', holder },
          cause: expect.stringMatching(/^"m" is held by process \d+ on .* \(worker\)$/),
          advice: expect.stringMatching(/^If such holds are normal, .* stop or restart it/),
          command: `holdfast release --force --fence ${holder?.fence} m`,
        },
      ])
      // Without a limit, the check passes as it always did.
      expect(await observer.status()).toMatchObject({ problems: [], oldHold: { holder } })

      await observer.forceRelease('m', { only: [holder?.fence as number] })
      await clock.advance(1000)
      expect(await t.blamed(MINUTE_MS)).toEqual([])
    })

    it('is reported for a semaphore that loses one permit at a time', async () => {
      const { cluster, clock, observer, web, every, work } = setUp()
      const pool = (holdfast: Holdfast) => holdfast.semaphore('pool', { capacity: 3 })
      every(2000, () => pool(web).run(work(1500), SHORT))
      for (const leases of [1, 2, 3]) {
        watch(hold(pool(cluster.machine({ label: `leak ${leases}` }))))
        await clock.advance(MINUTE_MS + 3000)
        const { problems } = await observer.status(LIMIT)
        const holder = { about: { label: 'leak 1' } }
        expect(problems).toMatchObject([{ type: 'long-hold', hold: { holder, leases } }])
        // A release would also end the leases of the other holders.
        expect(problems[0]?.command).toBeUndefined()
      }
    })
  })

  it('is reported if the work of once hangs', async () => {
    const t = setUp()
    watch(t.worker.once('m', hang))
    await t.clock.advance(MINUTE_MS)
    expect(await t.blamed(MINUTE_MS)).toEqual(['m'])
  })
})

describe('a healthy program is neither blamed nor mentioned', () => {
  const FIVE_MINUTES = { everyMs: 5 * MINUTE_MS }
  const LONG_MS = 4 * MINUTE_MS
  const loop = async (call: () => Promise<unknown>) => {
    for (;;) await call()
  }
  const PROGRAMS: Record<string, (t: Scene) => unknown> = {
    'an election': ({ worker, web }) => {
      for (const each of [worker, web]) watch(each.election('m').lead(hang))
    },
    'an owned lock': ({ worker }) =>
      worker
        .mutex('m')
        .ownedBy('ann')
        .acquire({ ttlMs: 20 * MINUTE_MS }),
    'a minimum hold': ({ worker }) => worker.mutex('m', { minHoldMs: 20 * MINUTE_MS }).run(nothing),
    'a lock delay': ({ worker }) =>
      worker.mutex('m', { ttlMs: 1000, renew: false, lockDelayMs: 20 * MINUTE_MS }).acquire(),
    'a job that holds a second lock': ({ worker, work }) =>
      schedule(worker, 'job', FIVE_MINUTES, () => worker.mutex('m').run(work(LONG_MS))),
    'a job with tryRun': ({ worker, work }) =>
      schedule(worker, 'job', FIVE_MINUTES, () => worker.mutex('m').tryRun(work(LONG_MS))),
    'a job with handover': ({ worker, work }) =>
      schedule(worker, 'job', FIVE_MINUTES, () =>
        worker.mutex('m', { handover: true }).run(work(LONG_MS)),
      ),
    runTick: ({ worker, every, work }) =>
      every(5 * MINUTE_MS, () => runTick(worker, 'm', FIVE_MINUTES, work(LONG_MS))),
    'a family': ({ worker, work }) =>
      scheduleEach(worker, 'm', { list: () => [{ id: 1, ...FIVE_MINUTES }] }, work(LONG_MS)),
    'holds just under the limit': ({ worker, work }) => {
      watch(loop(() => worker.mutex('m').run(work(MINUTE_MS - 1))))
    },
    'a busy handover': ({ worker, work }) => {
      const mutex = worker.mutex('m', { handover: true })
      for (let count = 0; count < 3; count++) watch(loop(() => mutex.run(work(900))))
    },
    'overlapping readers': ({ worker, every, work }) =>
      every(5000, () => worker.readWriteLock('m').read.run(work(20_000))),
    'a semaphore that is never empty': ({ worker, every, work }) =>
      every(5000, () => worker.semaphore('m', { capacity: 3 }).run(work(12_000))),
  }

  it.each(Object.entries(PROGRAMS))('with %s', async (_, start) => {
    const t = setUp()
    await start(t)
    let heldChecks = 0
    while (t.clock.now() < 11 * MINUTE_MS) {
      await t.clock.advance(23_000)
      // The prefix hides the job that is named "job".
      for (const prefix of [undefined, 'm']) expect(await t.blamed(MINUTE_MS, prefix)).toEqual([])
      const { oldHold, locks } = await t.observer.status()
      expect(oldHold).toBeUndefined()
      heldChecks += Math.sign(locks.length)
    }
    expect(heldChecks).toBeGreaterThan(10)
    expect(t.warnings).toEqual([])
  })

  it('with a key of another program', async () => {
    const { clock, observer, worker } = setUp()
    await worker.mutex('m').acquire()
    await clock.advance(2 * MINUTE_MS)
    const state = (await observer.engine.inspect('m'))!
    const holders = state.holders.map((holder) => ({ ...holder, ours: false }))
    vi.spyOn(observer.engine, 'inspect').mockResolvedValueOnce({ ...state, holders })
    expect(await observer.status(LIMIT)).toMatchObject({ problems: [], locks: [{ name: 'm' }] })
  })

  it('with calls that wait inside their process, and publish a notice', async () => {
    const { clock, observer, worker, web } = setUp()
    await worker.mutex('m').acquire()
    for (let count = 0; count < MAX_DIRECT_CALLS + 150; count++) {
      watch(web.mutex('m').acquire({ timeoutMs: Infinity }))
    }
    await clock.advance(4000)
    const options = { longHoldMs: { '': 1000, m: Infinity }, longWaitMs: MINUTE_MS }
    const { problems, locks } = await observer.status(options)
    expect([problems, locks[0]?.localWaiters?.length]).toEqual([[], 1])
  })
})

describe('the holder that is blamed', () => {
  it('is a job once its run takes unusually long', async () => {
    const { clock, observer, worker, blamed, work } = setUp()
    let runs = 0
    schedule(worker, 'job', { manual: true, maxHoldMs: Infinity }, () =>
      worker.mutex('m').run(runs++ === 0 ? work(2 * MINUTE_MS) : hang),
    )
    for (let count = 0; count < 2; count++) {
      watch(observer.runJob('job'))
      await clock.advance(3 * MINUTE_MS)
      expect(await blamed(MINUTE_MS)).toEqual([])
    }
    await clock.advance(2 * MINUTE_MS)
    const { problems } = await observer.status({ ...LIMIT, prefix: 'm' })
    const cause = expect.stringContaining('"m" is held by job "job" in process')
    expect(problems).toMatchObject([{ hold: { name: 'm', job: 'job' }, cause }])
  })

  it('is a leak that is older than the run of a healthy job in its process', async () => {
    const { clock, worker, blamed, work } = setUp()
    await worker.mutex('m').acquire()
    await clock.advance(1000)
    watch(runInProgress(worker, 'job', 60 * MINUTE_MS, work(5 * MINUTE_MS)))
    await clock.advance(2 * MINUTE_MS)
    expect(await blamed(MINUTE_MS)).toEqual(['m'])
  })

  it('is the root blocker if the old holder is waiting, and all share one command', async () => {
    const { clock, observer, worker, web } = setUp()
    const { fence } = await worker.mutex('root').acquire()
    await clock.advance(1000)
    watch(web.mutex('outer').run(() => web.mutex('root').acquire()))
    await clock.advance(MINUTE_MS)
    const { problems } = await observer.status(LIMIT)
    const rootBlocker = { lock: 'root', holder: { fence } }
    expect(problems).toMatchObject([
      { type: 'long-wait', names: ['root'], rootBlocker },
      { type: 'long-hold', names: ['root'], rootBlocker },
      { type: 'long-hold', names: ['outer'], rootBlocker },
    ])
    expect(groupProblems(problems)).toMatchObject([
      { commands: [{ action: 'release', name: 'root', fence }] },
    ])
  })

  it.each([1, 2])(
    'is that of the lock with the queue, not of an older one with %i leases',
    async (leases) => {
      const { clock, observer, worker, web } = setUp()
      const tenant = worker.semaphore('tenant', { capacity: 2 })
      for (let count = 0; count < leases; count++) await tenant.acquire()
      await worker.mutex('few').acquire()
      await clock.advance(1000)
      const { fence } = await worker.mutex('invoice').acquire()
      await clock.advance(MINUTE_MS)
      for (const name of ['few', 'invoice', 'invoice']) watch(web.mutex(name).run(nothing))
      for (const waitMs of [1000, 20_000]) {
        await clock.advance(waitMs)
        expect(groupProblems((await observer.status(LIMIT)).problems)).toMatchObject([
          { commands: [{ action: 'release', name: 'invoice', fence }] },
        ])
      }
    },
  )

  it('is first the one with waiters, among those of several processes', async () => {
    const { clock, observer, worker, web, blamed } = setUp()
    await worker.mutex('older').acquire()
    await clock.advance(1000)
    await web.mutex('wanted').acquire()
    await clock.advance(MINUTE_MS)
    watch(observer.mutex('wanted').run(nothing))
    await clock.advance(10)
    expect(await blamed(MINUTE_MS)).toEqual(['wanted', 'older'])
  })

  it('is not the leader that the old holder is waiting to replace', async () => {
    const { clock, observer, worker, web } = setUp()
    await worker.election('leader').campaign()
    watch(web.mutex('standby').run(() => web.election('leader').campaign()))
    await clock.advance(MINUTE_MS)
    const { problems, edges } = await observer.status(LIMIT)
    expect(edges).toMatchObject([{ lock: 'standby', waitsFor: 'leader' }])
    expect(problems).toMatchObject([{ names: ['standby'], rootBlocker: { lock: 'standby' } }])
  })

  it('is none while jobs cannot be read, because it may be a healthy run', async () => {
    const { clock, observer, worker } = setUp()
    await worker.mutex('m').acquire()
    await clock.advance(MINUTE_MS)
    vi.spyOn(observer.engine.records!, 'list').mockRejectedValue(new Error('denied'))
    expect((await observer.status(LIMIT)).problems).toMatchObject([{ type: 'jobs-unreadable' }])
  })

  it('is not one inside an unreadable lock, which may be that of a job', async () => {
    const { clock, observer, worker, blamed } = setUp()
    await worker.all(['job', 'm']).acquire()
    await clock.advance(MINUTE_MS)
    const failure = { engine: 'test', operation: 'inspect', problem: 'its log is too new' }
    const error = new EngineError({
      ...failure,
      outcome: 'none',
      transient: false,
      unreadable: true,
    })
    const inspect = observer.engine.inspect.bind(observer.engine)
    vi.spyOn(observer.engine, 'inspect').mockImplementation((name, ...rest) =>
      name === 'job' ? Promise.reject(error) : inspect(name, ...rest),
    )
    expect(await blamed(MINUTE_MS)).toEqual(['job'])
  })

  it('is found if only the names under the prefix may be read', async () => {
    const { clock, observer, worker, blamed } = setUp()
    await worker.mutex('m').acquire()
    await clock.advance(MINUTE_MS)
    const { engine } = observer
    const list = engine.list!.bind(engine)
    const spy = vi.spyOn(engine, 'list').mockImplementation((...args) => {
      if (JSON.stringify(args).includes('"m"')) return list(...args)
      return Promise.reject(new Error('denied'))
    })
    expect(await blamed(MINUTE_MS, 'm')).toEqual(['m'])
    expect(spy.mock.settledResults.map(({ type }) => type)).toContain('rejected')
  })

  it('is found on an engine without jobs', async () => {
    const { cluster, clock, worker } = setUp()
    await worker.mutex('m').acquire()
    await clock.advance(MINUTE_MS)
    const { problems } = await cluster.machineWithoutRecords().status(LIMIT)
    expect(problems).toMatchObject([{ type: 'long-hold' }])
  })
})

describe('longHoldMs', () => {
  async function holdForFiveMinutes() {
    const t = setUp()
    watch(webLocks(t.worker).request('leader', hang))
    for (const name of ['user:1', 'export:big:1', 'export:1']) {
      await t.clock.advance(1000)
      await t.worker.mutex(name).acquire()
    }
    await t.clock.advance(5 * MINUTE_MS)
    return t
  }

  it('applies the longest prefix, and lists the oldest hold first', async () => {
    const { blamed } = await holdForFiveMinutes()
    expect(await blamed(MINUTE_MS)).toEqual(['web:leader', 'user:1', 'export:big:1', 'export:1'])
    expect(await blamed(MINUTE_MS, 'export:')).toEqual(['export:big:1', 'export:1'])
    const limits = { 'export:': MINUTE_MS, '': 1, 'export:big:': 3_600_000, 'web:': Infinity }
    expect(await blamed(limits)).toEqual(['user:1', 'export:1'])
  })

  it.each<[LongHoldLimit | undefined, string | undefined]>([
    [undefined, 'web:leader'],
    [{}, 'web:leader'],
    [{ 'web:': Infinity, 'user:': 3_600_000 }, 'export:big:1'],
    [Infinity, undefined],
  ])('of %o mentions the oldest hold that has no limit', async (longHoldMs, name) => {
    const { observer } = await holdForFiveMinutes()
    const { problems, oldHold } = await observer.status({ longHoldMs })
    expect([problems, oldHold?.name]).toEqual([[], name])
  })

  const FORMS = 'longHoldMs must be a number of milliseconds, or a plain object of limits by name'
  it.each<[unknown, ErrorConstructor, string | RegExp]>([
    ['10m', TypeError, new RegExp(`^${FORMS} prefix, such as .*, got "10m"\\.$`)],
    ['600000', TypeError, FORMS],
    [new Map([['', 1000]]), TypeError, 'got a Map.'],
    [[['', 1000]], TypeError, 'got an array.'],
    [null, TypeError, 'got null.'],
    [false, TypeError, 'got false.'],
    [() => 1000, TypeError, 'got a function.'],
    [0, RangeError, 'longHoldMs must be at least 1, got 0. For no limit, pass Infinity.'],
    [-1, RangeError, 'got -1. For no limit, pass Infinity.'],
    [Number.NaN, RangeError, /^longHoldMs must be a whole number from 1 to \d+, got NaN/],
    [{ 'a:': 0 }, RangeError, 'longHoldMs["a:"] must be at least 1, got 0.'],
    [{ 'a:': 'off' }, TypeError, 'longHoldMs["a:"] must be a number, got "off".'],
    [{ 'a:': undefined }, TypeError, 'longHoldMs["a:"] must be a number, got undefined.'],
    [{ 'a:*': 1000 }, TypeError, 'longHoldMs takes name prefixes, got "a:*". Remove the *.'],
  ])('rejects %o', async (limit, type, message) => {
    const call = setUp().blamed(limit as LongHoldLimit)
    await expect(call).rejects.toThrow(type)
    await expect(call).rejects.toThrow(message)
  })
})
