// @module-tag releases
/** Backoff on the packed package, beside a process of the newest release that does not ask for it. */
import { mkdirSync, symlinkSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { connect, type JobReport } from 'holdfast'
import { beforeAll, describe, expect, it, vi } from 'vitest'
import { temporaryFolder } from '../../scripts/servers/reaper.mjs'
import { SimulatedClock, seededRandom } from '../../src/testing/time/simulated-clock.ts'
import { records } from '../support/jobs/jobs.ts'
import { pack, root, run } from '../support/package/packed.ts'
import { releasePackage } from '../support/package/release.ts'
import { NEWEST_RELEASE } from '../support/package/releases.ts'
import { Program } from '../support/processes/program.ts'
import { startPostgres } from '../support/servers/postgres.ts'
import { startServer } from '../support/servers/servers.ts'

const project = temporaryFolder('holdfast-backoff-')
const packed = join(project, 'node_modules/holdfast')
let released: string

beforeAll(async () => {
  mkdirSync(packed, { recursive: true })
  run('tar', ['-xzf', pack(project).tarball, '--strip-components=1'], packed)
  symlinkSync(join(root, 'node_modules/pg'), join(project, 'node_modules/pg'), 'dir')
  released = await releasePackage(NEWEST_RELEASE)
}, 300_000)

const FIXED = { everyMs: 2000, retries: 9, retryDelayMs: 250, ttlMs: 60_000 }
const BACKOFF = { ...FIXED, maxRetryDelayMs: 60_000 }

async function expectBackoff(url: string): Promise<void> {
  const programs: Program[] = []
  await using _ = {
    [Symbol.asyncDispose]: async () =>
      void (await Promise.all(programs.map((p) => p.end('SIGKILL')))),
  }
  /** Starts a process, ends the previous one during its run, and waits for the next attempt. */
  async function replace(signal: NodeJS.Signals, settings: object): Promise<void> {
    const script = join(root, 'test/package/backoff-worker.mjs')
    const [previous, next] = [
      programs.at(-1),
      new Program(script, [JSON.stringify({ url, ...settings })]),
    ]
    programs.push(next)
    await next.waitForLine(/^started/, 60_000)
    await previous?.end(signal)
    await next.waitForLine(/^running/, 60_000)
  }
  const current = { folder: packed, options: BACKOFF }
  const old = { folder: released, options: FIXED }

  await replace('SIGTERM', { ...current, options: { ...BACKOFF, ttlMs: 5000 } })
  await replace('SIGKILL', current)
  await replace('SIGTERM', current)
  await replace('SIGTERM', old)
  await replace('SIGTERM', { ...current, givesUp: true })
  await replace('SIGTERM', old)

  await using observer = await connect(url, { requestTimeoutMs: 30_000 })
  const runs = ((await observer.job('job')) as JobReport).runs.toReversed()
  expect(runs.map(({ pid }) => pid)).toEqual(programs.map(({ child }) => child.pid))
  expect(
    runs.map(({ attempt, outcome, retryDelayMs }) => [attempt, outcome, retryDelayMs]),
  ).toEqual([
    [1, 'interrupted', 250],
    [2, 'failed', 500],
    [3, 'failed', 1000],
    [4, 'failed', 1000],
    [5, 'failed', 2000],
    // A retry would have gone before this tick.
    [1, 'running', 250],
  ])
  for (const [index, { startedAt, durationMs = 0, retryDelayMs = 0 }] of runs
    .slice(0, 4)
    .entries()) {
    expect(runs[index + 1]?.startedAt).toBeGreaterThanOrEqual(startedAt + durationMs + retryDelayMs)
  }
  expect(programs.flatMap(({ lines }) => lines.slice(2))).toEqual([])
}

describe.concurrent('the waits double across a kill and deployments, and a fixed delay obeys them', {
  timeout: 180_000,
}, () => {
  it('on Redis', { tags: ['redis'] }, async () => {
    await using server = await startServer()
    await expectBackoff(server.url)
  })

  it('on PostgreSQL', { tags: ['postgresql'] }, async () => {
    await using server = await startPostgres()
    await expectBackoff(server.url)
  })
})

type Jobs = typeof import('holdfast/schedule')
type Start = (jobs: Jobs, holdfast: Parameters<Jobs['schedule']>[0], job: () => void) => unknown

const CRON = { cron: '* * * * *', timezone: 'Europe/Berlin' }
const TICKS = 10

/** Counts the requests that two replicas send to the engine during `TICKS` ticks. */
async function countRequests(folder: string, start: Start): Promise<number> {
  const load = createRequire(join(folder, 'package.json'))
  const { createHoldfast }: typeof import('holdfast') = load('holdfast')
  const { MemoryStore, memory }: typeof import('holdfast/memory') = load('holdfast/memory')
  const clock = new SimulatedClock(1000)
  const store = new MemoryStore({ clock, nowMicros: () => clock.now() * 1000 })
  const job = vi.fn<() => void>()
  const replicas = [1, 2].map((seed) =>
    createHoldfast({ engine: memory({ clock, store }), clock, random: seededRandom(seed) }),
  )
  const spies = replicas.flatMap(({ engine }) => [
    ...(['acquire', 'renew', 'release', 'inspect'] as const).map((name) => vi.spyOn(engine, name)),
    ...(['read', 'write'] as const).map((name) => vi.spyOn(records({ engine }), name)),
  ])
  for (const holdfast of replicas) start(load('holdfast/schedule'), holdfast, job)
  await clock.advance((TICKS + 0.5) * 60_000)
  await Promise.all([...replicas.map((holdfast) => holdfast.close()), clock.advance(1000)])
  expect(job).toHaveBeenCalledTimes(TICKS)
  return spies.reduce((sum, spy) => sum + spy.mock.calls.length, 0)
}

it.each<[string, Start]>([
  [
    'an interval',
    (jobs, holdfast, job) => jobs.schedule(holdfast, 'job', { everyMs: 60_000 }, job),
  ],
  [
    'a zone and retries',
    (jobs, holdfast, job) => jobs.schedule(holdfast, 'job', { ...CRON, retries: 2 }, job),
  ],
  [
    'a row',
    (jobs, holdfast, job) =>
      jobs.scheduleEach(holdfast, 'job', { list: () => [{ id: 1, ...CRON }] }, job),
  ],
])('sends no more requests than the newest release for a job with %s', async (_, start) => {
  const [before, now] = [await countRequests(released, start), await countRequests(packed, start)]
  expect(now).toBeGreaterThan(TICKS)
  expect(now).toBeLessThanOrEqual(before)
})
