// @module-tag mocks
import { schedule, scheduleEach } from 'holdfast/schedule'
import { beforeEach, expect, it, vi } from 'vitest'
import { captureStreams } from '../../../../test/support/captured-streams.ts'
import { JobCluster, warningsOf } from '../../../../test/support/jobs/jobs.ts'
import { watch } from '../../../../test/support/simulation/rig.ts'
import { mayHold } from '../../../core/status/advice.ts'
import { findBlockers } from '../../../core/status/blockers.ts'
import type { Holdfast } from '../../../index.ts'
import { jobs as jobsCommand } from '../jobs/index.ts'
import { status } from './index.ts'

vi.mock('../../common/connection.ts', () => ({
  withHoldfast: (_url: unknown, _options: unknown, work: (holdfast: Holdfast) => unknown) =>
    work(cluster.observer),
}))

const MINUTE_MS = 60_000
const HOUR_MS = 60 * MINUTE_MS
const hang = () => new Promise<never>(() => {})
let cluster: JobCluster

beforeEach(() => {
  cluster = new JobCluster()
})

const until = (time: number) => cluster.clock.advance(time - cluster.clock.now())

async function print(...flags: string[]): Promise<string> {
  const streams = captureStreams({ HOLDFAST_URL: 'sqlite:' })
  await status(flags, streams)
  return streams.read().out.replace(/\s+/g, ' ')
}

async function printRuns(): Promise<string> {
  const streams = captureStreams({ HOLDFAST_URL: 'sqlite:' })
  await jobsCommand(['--runs'], streams)
  return streams.read().out
}

/** The first run starts at 2 h. An outage ends its lease after `minutes`, and lasts for a minute. */
async function outliveLease(minutes: number, work: (worker: Holdfast) => unknown = hang) {
  const fromMs = 2 * HOUR_MS + minutes * MINUTE_MS
  const plan = [{ fromMs, untilMs: fromMs + MINUTE_MS, refuse: 1 }]
  const worker = warningsOf(cluster.machine({ plan }), [])
  await until(2 * HOUR_MS - 1000)
  schedule(worker, 'job', { everyMs: 2 * HOUR_MS, onError() {} }, () => work(worker))
  await until(fromMs + MINUTE_MS + 3000)
  const holder = (await cluster.observer.inspect('job'))?.holders[0]
  expect(holder?.about.standsInFor).toBeDefined()
  return holder!
}

it('shows the whole run, and calls its stand-in no long hold', async () => {
  await outliveLease(10)
  await cluster.clock.advance(2 * MINUTE_MS)
  for (const prefix of ['', 'j']) {
    const out = await print(prefix, '--long-hold=1m')
    expect(out).toContain('Problems none found Locks')
    expect(out).toContain('job: running for 13 min')
  }
})

it('judges a stand-in by the age of its run, and its command stops that run', async () => {
  const { about } = await outliveLease(61)
  await cluster.clock.advance(2 * MINUTE_MS)
  expect(await print('--long-hold=1m')).toMatch(/Long hold job, held .* by job job in/)
  const fence = Number(/release .*?--fence (\d+) job/.exec(await print())?.[1])
  expect(fence).toBe(about.standsInFor?.fence)
  expect((await cluster.observer.forceRelease('job', { only: [fence] })).broken).toHaveLength(1)
})

it('does not call the queue behind a new stand-in moving, or advise a release', async () => {
  const other = warningsOf(cluster.machine(), [])
  await outliveLease(10)
  watch(other.mutex('job').run(hang))
  await cluster.clock.advance(20_000)
  const { locks, jobs } = await cluster.observer.status()
  const young = locks.map((lock) => ({
    ...lock,
    holders: lock.holders.map((holder) => ({ ...holder, heldMs: 1000 })),
  }))
  expect(findBlockers(young, [], true).contended[0]?.rootBlocker).not.toHaveProperty('moving')
  expect(mayHold(jobs[0]!, young[0]!.holders[0]!, true)).toBe(true)
  expect(await print()).not.toContain('--force')
})

it('follows the wait of a run that has a stand-in', async () => {
  const other = warningsOf(cluster.machine(), [])
  watch(other.mutex('db').run(hang))
  await outliveLease(10, async (worker) => {
    await cluster.work(11 * MINUTE_MS + 5000)
    await worker.mutex('db').run(hang)
  })
  await cluster.clock.advance(20_000)
  expect(await print()).toMatch(/job: running for .* root blocker: db.* only waiting/)
})

it('says that a run continues without its lease', async () => {
  await outliveLease(10)
  expect(await cluster.report()).toMatchObject({ leaseLost: true, runs: [{ outcome: 'running' }] })
  expect(await print()).toMatch(/job: running for 11 min .* after losing its lease/)
  expect(await printRuns()).toContain('running, lease lost')
})

it('advises no rerun of a run that has returned after losing its lease', async () => {
  await outliveLease(10, () => cluster.work(12 * MINUTE_MS))
  await cluster.clock.advance(2 * MINUTE_MS)
  const job = await cluster.report()
  expect(job).toMatchObject({ failed: true, runs: [{ outcome: 'interrupted', returned: true }] })
  expect(job).not.toHaveProperty('leaseLost')
  const out = await print()
  expect(out).toContain('Its function returned without an error')
  expect(out).not.toMatch(/--retry-failed|rerun the failed/)
  expect(await printRuns()).toContain('interrupted, but returned')
})

it('advises a rerun of a run that has thrown after losing its lease', async () => {
  await outliveLease(10, () => cluster.work(12 * MINUTE_MS).then(() => Promise.reject(new Error())))
  await cluster.clock.advance(2 * MINUTE_MS)
  expect((await cluster.report()).runs[0]).not.toHaveProperty('returned')
  expect(await print()).toContain('--retry-failed')
})

it.each([
  [['a', 'b'], /2 jobs .* returned without an error/, /--retry-/],
  [['a'], /omits 1 job whose function returned without an error.*--retry-family/, /^$/],
])('counts the rows %j of a family that have returned', async (ids, shown, hidden) => {
  const plan = [{ fromMs: HOUR_MS + 5000, untilMs: HOUR_MS + MINUTE_MS, refuse: 1 }]
  const list = () => ['a', 'b'].map((id) => ({ id, everyMs: HOUR_MS }))
  await until(HOUR_MS - 10_000)
  const worker = warningsOf(cluster.machine({ plan }), [])
  scheduleEach(worker, 'rows', { list, onError() {} }, async ({ row, signal }) => {
    await cluster.work(2 * MINUTE_MS)
    if (!ids.includes(row.id)) signal.throwIfAborted()
  })
  await until(HOUR_MS + 3 * MINUTE_MS)
  const out = await print()
  expect(out).toMatch(shown)
  expect(out).not.toMatch(hidden)
  await cluster.observer.deferFamily('rows')
  const { problems } = await cluster.observer.status()
  expect(problems.find(({ names }) => names[0] === 'rows:a')?.advice).not.toMatch(/rerun/)
})
