import { describe, expect, it, vi } from 'vitest'
import { JobCluster, storeHistory, warningsOf } from '../../../test/support/jobs/jobs.ts'
import { runInProgress } from '../../../test/support/jobs/write-history.ts'
import { watch } from '../../../test/support/simulation/rig.ts'
import { groupProblems } from './groups.ts'
import { MAX_HIDDEN_LOCKS } from './outside-prefix.ts'

const MINUTE_MS = 60_000
const PREFIX = { prefix: 'order:' }
const LIMIT = { ...PREFIX, longHoldMs: MINUTE_MS }
const hang = () => new Promise<never>(() => {})

function setUp() {
  const cluster = new JobCluster()
  const machine = (label: string) => warningsOf(cluster.machine({ label }), [])
  return { clock: cluster.clock, observer: cluster.observer, machine }
}

describe('a chain of waits that leaves the prefix', () => {
  async function block() {
    const t = setUp()
    const [a, b, c] = [t.machine('a'), t.machine('b'), t.machine('c')]
    const { fence } = await a.mutex('shared:db').acquire()
    await a.mutex('unrelated').acquire()
    watch(b.mutex('shared:pool').run(() => b.mutex('shared:db').run(hang)))
    await t.clock.advance(10)
    watch(b.mutex('order:1').run(() => b.mutex('shared:pool').run(hang)))
    await t.clock.advance(10)
    watch(c.mutex('order:1').run(hang))
    return { ...t, a, fence }
  }

  it('ends at the real blocker', async () => {
    const { clock, observer, fence } = await block()
    await clock.advance(20_000)
    const { problems, locks } = await observer.status(PREFIX)
    expect(locks.map(({ name }) => name)).toEqual(['order:1', 'shared:db', 'shared:pool'])
    expect(groupProblems(problems)).toMatchObject([
      { commands: [{ action: 'release', name: 'shared:db', fence }] },
    ])
  })

  it('is not followed while the wait is short', async () => {
    const { clock, observer } = await block()
    await clock.advance(5000)
    const list = vi.spyOn(observer.engine, 'list')
    await observer.status(PREFIX)
    expect(list).toHaveBeenCalledOnce()
  })

  it('is only said to be possible if it would take too many reads', async () => {
    const { clock, observer, a } = await block()
    for (let n = 0; n < MAX_HIDDEN_LOCKS; n++)
      await a.mutex(`other:${n}`).acquire({ ttlMs: 600_000 })
    await clock.advance(20_000)
    const inspect = vi.spyOn(observer.engine, 'inspect')
    const { problems } = await observer.status(PREFIX)
    expect(problems).toMatchObject([{ advice: expect.stringContaining('outside the prefix') }])
    expect(inspect.mock.calls.length).toBeLessThan(5)
  })
})

it('reads no unrelated job for a long hold, and still excuses a healthy run', async () => {
  const { clock, observer, machine } = setUp()
  const worker = machine('worker')
  for (let n = 0; n < 50; n++) await storeHistory(observer, `report:${n}`, {})
  await worker.mutex('order:leak').acquire()
  await clock.advance(1000)
  watch(runInProgress(worker, 'job', 60 * MINUTE_MS, () => worker.mutex('order:1').tryRun(hang)))
  await clock.advance(2 * MINUTE_MS)
  const read = vi.spyOn(observer.engine.records!, 'read')
  const { problems } = await observer.status(LIMIT)
  expect(problems).toMatchObject([{ type: 'long-hold', names: ['order:leak'] }])
  // The controls twice, and the history of the running job.
  expect(read).toHaveBeenCalledTimes(3)
})

it('excuses the lease of a hidden job, however many other locks are in use', async () => {
  const { clock, observer, machine } = setUp()
  const worker = machine('worker')
  await worker.mutex('order:leak').acquire()
  for (let n = 0; n <= MAX_HIDDEN_LOCKS; n++)
    await worker.mutex(`other:${n}`).acquire({ ttlMs: 60 * MINUTE_MS })
  await clock.advance(1000)
  watch(runInProgress(worker, 'job', 60 * MINUTE_MS, () => worker.mutex('order:1').tryRun(hang)))
  await clock.advance(2 * MINUTE_MS)
  expect((await observer.status(LIMIT)).problems).toMatchObject([{ names: ['order:leak'] }])
})

it('reports a long hold if neither the other locks nor the other jobs may be listed', async () => {
  const { clock, observer, machine } = setUp()
  await machine('worker').mutex('order:leak').acquire()
  await clock.advance(2 * MINUTE_MS)
  const { engine } = observer
  const records = engine.records!
  const [listLocks, listJobs] = [engine.list!.bind(engine), records.list!.bind(records)]
  const deny = () => Promise.reject(new TypeError('denied'))
  vi.spyOn(engine, 'list').mockImplementation((query) => (query.prefix ? listLocks(query) : deny()))
  vi.spyOn(records, 'list').mockImplementation((space, query) =>
    query.prefix ? listJobs(space, query) : deny(),
  )
  expect((await observer.status(LIMIT)).problems).toMatchObject([{ names: ['order:leak'] }])
})

it.each(['order:export', 'export'])('does not scan for a healthy run of %s', async (job) => {
  const { clock, observer, machine } = setUp()
  const worker = machine('worker')
  const work = () => worker.mutex('order:1').run(hang)
  watch(runInProgress(worker, job, 60 * MINUTE_MS, work))
  await clock.advance(1000)
  watch(runInProgress(worker, `${job}:next`, 60 * MINUTE_MS, work))
  await clock.advance(30_000)
  const list = vi.spyOn(observer.engine, 'list')
  expect((await observer.status({ ...PREFIX, longHoldMs: 2000 })).problems).toEqual([])
  expect(list).toHaveBeenCalledOnce()
})

describe('a stuck lock that other names wait for too', () => {
  async function share() {
    const t = setUp()
    const [a, b, c] = [t.machine('a'), t.machine('b'), t.machine('c')]
    await a.mutex('shared:db').acquire()
    const query = () => b.mutex('shared:db').run(hang)
    for (const name of ['payroll:ann', 'hr:bob']) watch(b.mutex(name).run(query))
    await t.clock.advance(10)
    watch(c.mutex('payroll:ann').run(hang))
    const read = async () => {
      const { locks, problems } = await t.observer.status({ ...PREFIX, longHoldMs: 20_000 })
      return { locks: locks.map(({ name }) => name), problems: problems.map(({ names }) => names) }
    }
    const queryAfter = (ms: number) => {
      const work = async () => {
        await new Promise<void>((resolve) => t.clock.setTimer(resolve, ms))
        await query()
      }
      watch(runInProgress(b, 'order:export', 60 * MINUTE_MS, work))
    }
    return { ...t, b, c, query, queryAfter, read }
  }

  it('is not read for a healthy run that has just begun to wait', async () => {
    const { clock, queryAfter, read } = await share()
    queryAfter(30_000)
    await clock.advance(30_500)
    expect(await read()).toEqual({ locks: ['order:export'], problems: [] })
  })

  it('is a problem for a long run only once that has waited long', async () => {
    const { clock, queryAfter, read } = await share()
    queryAfter(2 * MINUTE_MS)
    await clock.advance(2 * MINUTE_MS + 500)
    const locks = ['order:export', 'shared:db']
    expect(await read()).toEqual({ locks, problems: [] })
    await clock.advance(15_000)
    expect(await read()).toEqual({ locks, problems: [['shared:db']] })
  })

  it('is shown without those names if a long wait leads to it', async () => {
    const { clock, b, c, query, read } = await share()
    watch(b.mutex('order:1').run(query))
    await clock.advance(10)
    watch(c.mutex('order:1').run(hang))
    await clock.advance(15_000)
    expect(await read()).toEqual({
      locks: ['order:1', 'shared:db'],
      problems: [['shared:db'], ['order:1']],
    })
  })
})

it('shows the hidden deadlock that a long wait leads to, and no other', async () => {
  const { clock, observer, machine } = setUp()
  const [a, b] = [machine('a'), machine('b')]
  const pause = () => new Promise<void>((resolve) => clock.setTimer(resolve, 100))
  const nest = (outer: string, ...inner: string[]) =>
    watch(
      a.mutex(outer).run(async () => {
        await pause()
        await Promise.all(inner.map((name) => a.mutex(name).run(hang)))
      }),
    )
  nest('x', 'y')
  nest('y', 'x')
  nest('p', 'q', 'x')
  nest('q', 'p')
  nest('order:1', 'x')
  await clock.advance(200)
  watch(b.mutex('order:1').run(hang))
  await clock.advance(15_000)
  const { locks, deadlocks, problems } = await observer.status(PREFIX)
  expect(locks.map(({ name }) => name)).toEqual(['order:1', 'x', 'y'])
  expect(deadlocks).toHaveLength(1)
  expect(problems).toMatchObject([
    { type: 'deadlock' },
    { names: ['order:1'], rootBlocker: { type: 'deadlock' } },
  ])
})
