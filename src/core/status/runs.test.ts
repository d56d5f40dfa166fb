import type { Holdfast } from 'holdfast'
import { schedule } from 'holdfast/schedule'
import { expect, it, vi } from 'vitest'
import { JobCluster, records } from '../../../test/support/jobs/jobs.ts'
import { watch } from '../../../test/support/simulation/rig.ts'
import { explainRun } from './advice.ts'
import { groupProblems } from './groups.ts'

const MINUTE_MS = 60_000
const FOREVER = { timeoutMs: Infinity }
const MANUAL = { manual: true, maxHoldMs: Infinity } as const
const hang = () => new Promise<void>(() => {})
const releaseOf = (name: string) =>
  expect.stringMatching(`^holdfast release --force --fence \\d+ ${name}$`)

/** Jobs that work inside the mutex "database", for as many minutes as each request says. */
function setUp() {
  const cluster = new JobCluster()
  const { clock, observer } = cluster
  const holdfast = cluster.machine({ ttlMs: MINUTE_MS, ...FOREVER })
  const minutesOf = new Map<string, number>()
  const advance = (minutes: number) => clock.advance(minutes * MINUTE_MS)
  type Wrap = (holdfast: Holdfast, work: () => Promise<void>) => unknown
  const inDatabase: Wrap = (_, work) => holdfast.mutex('database').run(work)
  const start = async (name: string, minutes: number, wrap = inDatabase) => {
    const work = () => cluster.work(Number(minutesOf.get(name)) * MINUTE_MS)
    if (!minutesOf.has(name)) schedule(holdfast, name, MANUAL, () => wrap(holdfast, work))
    minutesOf.set(name, minutes)
    watch(observer.runJob(name))
    await advance(0.1)
  }
  const succeed = async (name: string, minutes: number) => {
    await start(name, minutes)
    await advance(minutes)
  }
  const problems = async (prefix?: string) => (await observer.status({ prefix })).problems
  const explain = async (name: string) => {
    const report = await observer.status()
    return explainRun(report.jobs.find((job) => job.name === name)!, report)
  }
  return { cluster, observer, holdfast, advance, start, succeed, problems, explain }
}

it('reports a wait behind a job only after twice its usual time', async () => {
  const { observer, advance, start, succeed, problems, explain } = setUp()
  await succeed('backup', 5)
  await succeed('reindex', 0.1)
  await start('backup', 600)
  await start('reindex', 0.1)
  await advance(9)
  expect([await problems(), await problems('database')]).toEqual([[], []])
  const rootBlocker = { lock: 'database', job: 'backup', expected: true }
  expect((await observer.status()).contended).toMatchObject([{ rootBlocker }])
  expect(await explain('reindex')).toMatchObject({ rootBlocker })

  await advance(2)
  const cause = expect.stringMatching(/^"database" is held by job "backup" in process/)
  expect(await problems()).toMatchObject([{ cause, command: releaseOf('database') }])
  expect(await problems('database')).toMatchObject([{ cause }])
  expect((await explain('backup')).command).toBeDefined()
  expect((await explain('reindex')).command).toBeUndefined()
})

it('gives a job without a recorded success an hour', async () => {
  const { advance, start, problems } = setUp()
  await start('backup', 600)
  await start('reindex', 1)
  await advance(59)
  expect(await problems()).toEqual([])
  await advance(2)
  expect(await problems()).toMatchObject([{ type: 'long-wait', rootBlocker: { job: 'backup' } }])
})

it('does not count the time that a run has waited against it', async () => {
  const { advance, start, succeed, problems, explain } = setUp()
  await succeed('reindex', 2)
  await start('backup', 30)
  await start('reindex', 600)
  await start('vacuum', 1)
  for (let step = 0; step < 330; step++) {
    await advance(0.1)
    expect(await problems()).toEqual([])
  }
  expect((await explain('reindex')).command).toBeUndefined()
  await advance(2)
  expect(await problems()).toMatchObject([{ rootBlocker: { job: 'reindex' } }])
  expect((await explain('reindex')).command).toBeDefined()
})

it('offers no release of a lock that a run holds while it was waiting for another', async () => {
  const { holdfast, advance, start, succeed, problems } = setUp()
  await succeed('reindex', 2)
  await start('backup', 30)
  await start('reindex', 2)
  watch(holdfast.mutex('reindex').run(hang))
  await advance(31)
  const [problem] = await problems()
  expect([problem?.advice, problem?.command]).toEqual([
    expect.stringContaining('job "reindex"'),
    undefined,
  ])
})

it('reports an unrelated holder in the process of a healthy job', async () => {
  const { holdfast, advance, start, problems } = setUp()
  for (const _ of [1, 2]) watch(holdfast.mutex('before').run(hang))
  await advance(1)
  await start('backup', 30)
  await start('reindex', 1)
  for (const _ of [1, 2]) watch(holdfast.mutex('after').run(hang))
  for (const outer of ['a', 'b'])
    watch(holdfast.mutex(outer).run(() => holdfast.mutex('nested').run(hang)))
  await advance(1)
  const commands = async () => (await problems()).map(({ names, command }) => [...names, command])
  // A tryRun inside the backup would have left the same facts as the holder of "after".
  expect(await commands()).toEqual([
    ['before', releaseOf('before')],
    ['after', undefined],
    ['nested', releaseOf('nested')],
  ])
  await advance(31)
  expect(await commands()).toContainEqual(['after', releaseOf('after')])
})

it('names the job that may have acquired a lock with tryRun, and offers no release', async () => {
  const { advance, start, problems } = setUp()
  await start('backup', 30, (holdfast, work) => holdfast.mutex('database').tryRun(work))
  await start('reindex', 1)
  await advance(1)
  const [problem] = await problems()
  expect(problem?.advice).toMatch(/^The holder may be job "backup"/)
  expect(problem?.command).toBeUndefined()
})

it('reports a hung reader beside a healthy job that has read for longer', async () => {
  const { cluster, advance, start, problems } = setUp()
  const lock = cluster.machine(FOREVER).readWriteLock('files')
  await start('backup', 30, (holdfast, work) => holdfast.readWriteLock('files').read.run(work))
  watch(lock.read.run(hang, { label: 'hung' }))
  watch(lock.write.run(hang))
  await advance(1)
  expect(await problems()).toMatchObject([
    { rootBlocker: { holder: { about: { label: 'hung' } } } },
  ])
})

it('reports a lease that an earlier run has leaked', async () => {
  const { advance, start, problems } = setUp()
  await start('backup', 0, (holdfast) => holdfast.mutex('database').acquire())
  await start('backup', 0)
  await advance(0.5)
  expect(await problems()).toMatchObject([
    { rootBlocker: { job: 'backup' }, command: releaseOf('database') },
  ])
})

it('does not blame a run that ends between the reads of the locks and the jobs', async () => {
  const { observer, advance, start, problems } = setUp()
  await start('backup', 1)
  await start('reindex', 1)
  await advance(0.75)
  const store = records(observer)
  const list = store.list.bind(store)
  vi.spyOn(store, 'list').mockImplementationOnce(async (...args) => {
    await advance(0.2)
    return await list(...args)
  })
  expect(await problems()).toEqual([])
})

it('names the healthy job behind which another one misses its ticks', async () => {
  const { holdfast, advance, start, problems } = setUp()
  for (const _ of [1, 2]) watch(holdfast.mutex('stuck').run(hang))
  await advance(1)
  await start('backup', 30)
  const options = { everyMs: MINUTE_MS, maxHoldMs: Infinity }
  schedule(holdfast, 'sync', options, () => holdfast.mutex('database').run(() => {}))
  await advance(5)
  expect(groupProblems(await problems())).toMatchObject([
    { problems: [{ names: ['stuck'] }] },
    { problems: [{ type: 'job-overdue', rootBlocker: { job: 'backup' } }], commands: [] },
  ])
})

it('still reports the locks under a prefix if a job outside it cannot be read', async () => {
  const { observer, advance, start, problems } = setUp()
  await start('backup', 30)
  await start('reindex', 1)
  await advance(1)
  vi.spyOn(records(observer), 'read').mockRejectedValue(new Error('denied'))
  expect((await problems('database'))[0]).toMatchObject({ type: 'long-wait' })
})

it('reports a cycle of waits between two jobs that use acquire', async () => {
  const { cluster, advance, problems } = setUp()
  for (const [first, second] of ['xy', 'yx']) {
    const replica = cluster.machine({ ttlMs: MINUTE_MS, ...FOREVER })
    schedule(replica, `job-${first}`, { cron: '1 0 * * *', maxHoldMs: Infinity }, async () => {
      await replica.mutex(first as string).acquire()
      await cluster.work(1000)
      await replica.mutex(second as string).acquire()
    })
  }
  await advance(3)
  expect(await problems()).toMatchObject([{ type: 'deadlock' }])
})

it('finds the lock that a long run waits for, even if the prefix hides it', async () => {
  const { observer, holdfast, advance, start } = setUp()
  await holdfast.mutex('unrelated').acquire()
  await start('jobs:backup', 30)
  await start('jobs:sync', 1)
  await advance(5)
  const report = await observer.status({ prefix: 'jobs:' })
  expect(report.locks.map(({ name }) => name)).toEqual(['database', 'jobs:backup', 'jobs:sync'])
  expect(explainRun(report.jobs[1]!, report)).toMatchObject({
    rootBlocker: { job: 'jobs:backup', expected: true },
  })

  const list = observer.engine.list!.bind(observer.engine)
  vi.spyOn(observer.engine, 'list').mockImplementation((query) =>
    query.prefix ? list(query) : Promise.reject(new TypeError('denied')),
  )
  const limited = watch(observer.status({ prefix: 'jobs:' }))
  await advance(1)
  expect(limited.value?.locks).toHaveLength(2)
})

it('does not take a tick that passed during its wait for a sign that a new job hangs', async () => {
  const { cluster, holdfast, advance, start, explain } = setUp()
  await start('backup', 31)
  const work = () => holdfast.mutex('database').run(() => cluster.work(5 * MINUTE_MS))
  schedule(holdfast, 'reindex', { cron: '1,30 * * * *', maxHoldMs: Infinity }, work)
  await advance(35)
  expect(await explain('reindex')).not.toHaveProperty('command')
})
