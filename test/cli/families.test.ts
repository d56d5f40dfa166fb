// @module-tag redis

import { connect, type Holdfast } from 'holdfast'
import { scheduleEach } from 'holdfast/schedule'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { CONTROLS_NAME, readControlsSnapshot } from '../../src/core/jobs/controls.ts'
import { writeFamily } from '../../src/core/jobs/family-state.ts'
import { type History, MANUAL_TIMING, writeHistory } from '../../src/core/jobs/history.ts'
import { Mutex } from '../../src/core/locks/mutex.ts'
import { DEFAULT_LEASE } from '../../src/core/options/options.ts'
import { EVERY_MS, historyOf, runOf, T1, T2 } from '../support/jobs/job-history.ts'
import { type RunningServer, startServer } from '../support/servers/servers.ts'
import { CliSandbox, until } from './support.ts'

const ROW = { family: 'report', graceMs: 900_000, listedAt: T1 }
const OFF = {
  schedule: MANUAL_TIMING,
  nextTick: null,
  row: { ...ROW, off: { since: T1, timing: { everyMs: EVERY_MS } } },
}

let server: RunningServer
let holdfast: Holdfast
let sandbox: CliSandbox
beforeEach(async () => {
  server = await startServer()
  holdfast = await connect(server.url, { ttlMs: 600_000, requestTimeoutMs: 60_000 })
  sandbox = new CliSandbox()
  sandbox.url = server.url
})
afterEach(async () => {
  sandbox.dispose()
  await holdfast.close()
  await server.stop()
})

/** Stores a job whose last tick was in 1970, so it is overdue unless `fields` say otherwise. */
function store(name: string, fields: Partial<History>, error?: string): Promise<unknown> {
  const run = runOf(T1, error === undefined ? {} : { outcome: 'failed', error })
  const write = historyOf([run], fields)
  return holdfast.mutex(name).run((lease) => writeHistory(holdfast.runtime, lease, write, T1))
}

const times = (count: number, each: (index: number) => Promise<unknown>) =>
  Promise.all(Array.from({ length: count }, (_, index) => each(index)))

it('summarizes a family, whose many errors do not hide another job', async () => {
  await times(100, (id) => store(`report:f${id}`, { row: ROW }, `no mailbox ${id % 50}`))
  await times(60, (id) => store(`report:o${id}`, { row: ROW }))
  await times(5, (id) => store(`report:x${id}`, OFF, 'failed before it was off'))
  await store('sync', {}, 'disk full')
  const { out } = await sandbox.runInProcess(['status'])
  expect(out).toContain('Job families\n  report: 165 jobs, 100 failed, 60 overdue, 5 off\n')
  expect(out).toMatch(/sync: .*disk full/)
  expect(out.replace(/\s+/g, ' ')).toMatch(/scheduleEach for "report".* concurrency.* list fails/)
  expect(out.match(/--retry-f\w+ \S+/g)).toEqual(['--retry-family report', '--retry-failed sync'])
  expect(out.split('\n').length).toBeLessThan(50)
  const json = JSON.parse((await sandbox.runInProcess(['status', '--json'])).out)
  expect(json.problems).toHaveLength(161)
  expect(json).toMatchObject({
    families: [{ name: 'report', jobs: 165, failed: 100, overdue: 60, paused: 0, off: 5 }],
    pausedJobs: [],
  })
})

it('prints the commands of only a few overdue rows', async () => {
  await times(50, (id) => store(`report:${id}`, { row: ROW }))
  for (const args of [['status'], ['jobs', '--problems']]) {
    const { out } = await sandbox.runInProcess(args)
    expect(out.match(/--run-now report:\d+ --if-tick/g)).toHaveLength(3)
    expect(out).toContain('… and 47 more: holdfast status --json has the command of each job')
  }
  const { problems } = JSON.parse((await sandbox.runInProcess(['status', '--json'])).out)
  expect(new Set(problems.map(({ command }: { command: string }) => command)).size).toBe(50)
})

it('reports a list that keeps failing, even if the family has no job', async () => {
  const { runtime } = holdfast
  const error = 'no route to password=hunter2'
  const now = Date.now()
  const listFailure = { since: now - 7_200_000, confirmedAt: now, error, host: 'web-1', pid: 7 }
  await new Mutex(runtime, CONTROLS_NAME, DEFAULT_LEASE).run(
    async (lease) =>
      await writeFamily(runtime, lease, await readControlsSnapshot(runtime), [
        'report',
        { listFailure },
      ]),
  )
  const text =
    'Rows not listed\n  "report" cannot list its rows in process 7 on web-1: no route to password=…\n' +
    '    failing for 2 h\n    Fix the query'
  for (const line of ['status --check', 'jobs --problems', 'jobs report --problems']) {
    const { code, out } = await sandbox.runInProcess(line.split(' '))
    expect([code, out], line).toEqual([1, expect.stringContaining(text)])
    expect(out, line).not.toMatch(/not checked|No job/)
  }
  const status = await sandbox.runInProcess(['status', '--json'])
  expect(JSON.parse(status.out).problems).toMatchObject([{ names: ['report'] }])
  expect(status.out).not.toMatch(/hunter2|jobsError/)
  expect(await sandbox.runInProcess(['jobs', '--problems', '--json'])).toMatchObject({
    code: 1,
    out: '',
    err: expect.stringMatching(/^\{"type":"warning".*password=…"\}\n$/),
  })
  expect((await sandbox.runInProcess(['jobs', 'other', '--problems'])).out).toBe('')
})

it('reports a run that has started despite a deferral', async () => {
  const [tick, nextTick] = [Date.now() + 300_000, Date.now() + 900_000]
  await store('report:1', { row: ROW, runs: [runOf(tick)], cursor: tick, nextTick })
  expect((await sandbox.runInProcess(['status', '--check'])).code).toBe(0)
  await holdfast.deferFamily('report')
  for (const line of ['status --check', 'jobs --problems']) {
    const { code, out } = await sandbox.runInProcess(line.split(' '))
    expect(out, line).toMatch(/Deferral ignored\n {2}"report" is deferred, but process 1 on host/)
    expect([code, out.includes('not checked')], line).toEqual([1, false])
  }
})

it('says in a history since when the row is off, and that it may have caused a skip', async () => {
  const skipped = [{ from: T2, to: T2, reason: 'paused' }] as const
  await store('report:1', { ...OFF, skipped })
  await store('sync', { skipped })
  const { out } = await sandbox.runInProcess(['jobs', '--runs'])
  expect(out).toMatch(/\n {2}off since 1970-01-01T00:10:00Z \(.* ago\): its row is missing/)
  expect(out.match(/skipped: .*/g)).toEqual(['skipped: paused', 'skipped: paused, or row off'])
})

it('advises removing a row that comes back after --forget, instead of pausing it', async () => {
  const list = () => [{ id: 'acme', cron: '0 0 0 1 1 * 2999' }]
  scheduleEach(holdfast, 'report', { list }, () => {})
  await until(() => holdfast.job('report:acme'), { what: 'the row' })
  const { code, err } = await sandbox.runInProcess(['jobs', '--forget', 'report:acme'])
  expect([code, err]).toEqual([0, expect.stringContaining('Remove the row, wait a minute, and')])
  expect(err).not.toContain('--pause')
}, 60_000)

it('shows a row that is off as off, and does not run it', async () => {
  await store('report:1', OFF)
  expect(await sandbox.runInProcess(['jobs'])).toMatchObject({
    code: 0,
    out: expect.stringMatching(/\nreport:1 +off +\S+ +host +[\d.]+ s +every 10 min\n$/),
  })
  expect(await sandbox.runInProcess(['jobs', '--run-now', 'report:1', '--yes'])).toMatchObject({
    code: 1,
    out: expect.stringMatching(/is off, because its row/),
  })
})

it('reads one history for --exact, even if other names start with that name', async () => {
  const countCommands = async (): Promise<string[]> => {
    await server.call('CONFIG', 'RESETSTAT')
    const { code, out } = await sandbox.runInProcess(['jobs', '--exact', 'report:1', '--names'])
    expect([code, out]).toEqual([1, 'report:1\n'])
    const stats = await server.cli('INFO', 'commandstats')
    return (stats.match(/cmdstat_(scan|eval\w*):calls=\d+/g) ?? []).sort()
  }
  await store('report:1', { row: ROW })
  // The first call also loads the scripts.
  await countCommands()
  const alone = await countCommands()
  await times(20, (id) => store(`report:1${id}`, { row: ROW }))
  expect(await countCommands()).toEqual(alone)
  expect(alone.join()).toMatch(/^cmdstat_eval\w*:calls=\d$/)
  const graced = await sandbox.runInProcess(['jobs', '--exact', 'report:2', '--grace', '1m'])
  expect(graced.err).toContain('no job is named "report:2"')
})

it.each([
  ['the marker of a namespace', 'a~holdfast-ns:b'],
  ['too many characters', 'a'.repeat(5000)],
])('exits with 1 for --exact and a name with %s, as for any unknown job', async (_, name) => {
  const { code, err } = await sandbox.runInProcess(['jobs', '--exact', name])
  expect(err).toContain('no job is named')
  expect(code).toBe(1)
})

it('shows the age of a pause and how to end it, even after the job was forgotten', async () => {
  const controls = { revision: 1, requests: [], pausedAt: Date.now() - 3 * 86_400_000 }
  await store('old', { controls })
  await store('gone', {})
  await holdfast.pauseJob('gone')
  await holdfast.forgetJob('gone')
  expect((await sandbox.runInProcess(['jobs'])).out).toMatch(/old: paused 3 d.* ago/)
  const { code, out } = await sandbox.runInProcess(['status', '--check'])
  expect(code).toBe(0)
  expect(out).toMatch(/gone: paused for .*\n +Its history was deleted.*\n.* --resume gone\n/)
  expect(out).toMatch(/old: paused for 3 d.*\n +holdfast jobs --resume old\n/)
  await sandbox.runInProcess(['jobs', '--resume', 'gone', '--yes'])
  expect((await sandbox.runInProcess(['status'])).out).not.toContain('gone')
})
