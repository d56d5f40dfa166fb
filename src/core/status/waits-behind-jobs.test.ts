import { schedule, scheduleEach } from 'holdfast/schedule'
import { describe, expect, it } from 'vitest'
import { JobCluster } from '../../../test/support/jobs/jobs.ts'
import { runInProgress } from '../../../test/support/jobs/write-history.ts'
import { watch } from '../../../test/support/simulation/rig.ts'
import { MAX_DIRECT_CALLS } from '../backpressure/admission.ts'

const MINUTE_MS = 60_000
const DAY_MS = 86_400_000
const SETTINGS = { ttlMs: 10 * MINUTE_MS, timeoutMs: Infinity }
const MANUAL = { manual: true, maxHoldMs: Infinity } as const
const nothing = () => {}
const hang = () => new Promise<void>(nothing)

function setUp() {
  const cluster = new JobCluster()
  const { clock, observer } = cluster
  const [worker, web] = [cluster.machine(SETTINGS), cluster.machine(SETTINGS)]
  const run = async (name: string) => {
    watch(observer.runJob(name))
    await clock.advance(5000)
  }
  const job = (name: string, work: () => unknown) => {
    for (const replica of [worker, web]) schedule(replica, name, MANUAL, work)
    return run(name)
  }
  const everySecond = (call: () => Promise<unknown>) => {
    watch(call())
    clock.setTimer(() => everySecond(call), 1000)
  }
  const ledger = (options = {}) => web.mutex('ledger', options).run(nothing)
  const requests = (timeoutMs: number, handover = false) =>
    everySecond(() => ledger({ timeoutMs, handover }))
  const chain = () => web.mutex('ledger:index').run(() => ledger())
  /** The distinct results of twelve checks, so that a flapping report cannot pass. */
  const verdicts = async () => {
    const seen = new Set<string>()
    await clock.advance(MINUTE_MS)
    for (let check = 0; check < 12; check++) {
      await clock.advance(1700)
      for (const prefix of [undefined, 'ledger']) {
        const { problems, contended } = await observer.status({ prefix })
        expect(contended[0]?.rootBlocker).toMatchObject({ lock: 'ledger', expected: true })
        for (const { advice, command } of problems) {
          expect([advice, command]).toEqual([expect.not.stringMatching(/release/), undefined])
        }
        seen.add(problems.map(({ title }) => title).join() || 'quiet')
      }
    }
    return [...seen]
  }
  return { cluster, worker, web, run, job, everySecond, ledger, requests, chain, verdicts }
}

type Scene = ReturnType<typeof setUp>

const HOLDERS: Record<string, (t: Scene) => unknown> = {
  'a long job that hangs in a short lock': async ({ cluster, worker, job, run }) => {
    let runs = 0
    await job('nightly', async () => {
      await worker.mutex('ledger').run(runs++ === 0 ? nothing : hang)
      await cluster.work(5 * MINUTE_MS)
    })
    await cluster.clock.advance(5 * MINUTE_MS)
    await run('nightly')
  },
  'a healthy job': async ({ cluster, worker }) => {
    const work = () => worker.mutex('ledger').run(() => cluster.work(5 * MINUTE_MS))
    watch(runInProgress(worker, 'nightly', DAY_MS, work))
    await cluster.clock.advance(1000)
  },
}

const WAITERS: [waiters: string, verdict: string, start: (t: Scene) => unknown][] = [
  ['requests with a timeout of 30 s', 'Long wait', (t) => t.requests(30_000)],
  ['requests without a timeout', 'Long wait', (t) => t.requests(Infinity)],
  ['local waiters', 'Long wait', (t) => t.requests(30_000, true)],
  ['a request inside another lock', 'Long wait', (t) => watch(t.chain())],
  [
    'a request behind a waiting job',
    'Long wait',
    (t) => t.job('sync', t.chain).then(() => watch(t.chain())),
  ],
  [
    'a job and requests',
    'Long wait',
    (t) => t.job('sync', () => t.ledger()).then(() => t.requests(30_000)),
  ],
  ['a job with handover', 'quiet', (t) => t.job('sync', () => t.ledger({ handover: true }))],
  ['requests with a timeout of 5 s', 'quiet', (t) => t.requests(5000)],
  ['a job', 'quiet', (t) => t.job('sync', () => t.ledger())],
  [
    'a job on one replica',
    'quiet',
    (t) => watch(runInProgress(t.web, 'sync', DAY_MS, () => t.ledger())),
  ],
  ['a chain of jobs', 'quiet', (t) => t.job('a', t.chain).then(() => t.job('b', t.chain))],
  [
    'a job and requests with a timeout of 2 s',
    'quiet',
    (t) => t.job('sync', () => t.ledger()).then(() => t.requests(2000)),
  ],
]

describe.each(Object.entries(HOLDERS))('behind %s', (_, hold) => {
  it.each(WAITERS)('%s: %s', async (_name, verdict, start) => {
    const t = setUp()
    await hold(t)
    await start(t)
    expect(await t.verdicts()).toEqual([verdict])
  })

  it('reports a request as soon as it has itself waited for longWaitMs', async () => {
    const t = setUp()
    const { clock, observer } = t.cluster
    await hold(t)
    await t.job('sync', () => t.ledger())
    watch(t.ledger())
    await clock.advance(2999)
    expect((await observer.status({ longWaitMs: 3000 })).problems).toEqual([])
    await clock.advance(1)
    expect((await observer.status({ longWaitMs: 3000 })).problems).toMatchObject([
      { type: 'long-wait', rootBlocker: { job: 'nightly' } },
    ])
  })
})

it.each([
  [false, 'quiet'],
  [true, 'Moving queue'],
])('a semaphore inside rows, with requests (%s): %s', async (hasRequests, verdict) => {
  const { cluster, worker, everySecond, verdicts } = setUp()
  const call = () => worker.semaphore('ledger', { capacity: 2 }).run(() => cluster.work(7000))
  const list = () => Array.from({ length: 30 }, (_, id) => ({ id, cron: '1 0 * * *' }))
  scheduleEach(worker, 'report', { list, concurrency: 30 }, call)
  await cluster.clock.advance(MINUTE_MS + 5000)
  if (hasRequests) everySecond(call)
  expect(await verdicts()).toEqual([verdict])
})

it('stays quiet about a batch of a job that is too large for the queue', async () => {
  const { cluster, worker, job } = setUp()
  const call = () => worker.semaphore('ledger', { capacity: 2 }).run(() => cluster.work(7000))
  await job('batch', () => Promise.all(Array.from({ length: MAX_DIRECT_CALLS + 500 }, call)))
  await cluster.clock.advance(15_000)
  const { locks, problems } = await cluster.observer.status({ prefix: 'ledger' })
  expect(locks.find(({ name }) => name === 'ledger')?.localWaiters).toHaveLength(1)
  expect(problems).toEqual([])
})
