import { setTimeout as sleep } from 'node:timers/promises'
import { connect, type Holdfast, type JobReport, type JobRun, oncePer } from 'holdfast'
import { schedule } from 'holdfast/schedule'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { startPostgres } from '../support/servers/postgres.ts'
import { startServer } from '../support/servers/servers.ts'
import { CliSandbox, type Run, until } from './support.ts'

let sandbox: CliSandbox
beforeEach(() => {
  sandbox = new CliSandbox()
})
afterEach(() => sandbox.dispose())

const backup = (line: string, ...flags: string[]): Run =>
  sandbox.holdfast(['run', '--once-per', '1d', ...flags, 'backup', '-c', line])
const retry = (line: string): Run => backup(line, '--retry-failed', '--ttl', '5', '--grace', '0.1')
const started = () => until(() => sandbox.has('started'), { what: 'the command to start' })

async function retriesUntilSuccess(restart?: () => Promise<void>): Promise<void> {
  expect((await backup('exit 3').end()).code).toBe(3)
  await restart?.()
  await sandbox.runInProcess(['recovery', 'end', '--yes'])
  const table = /backup +failed +\d{4}-.* once per 1 d +exit code 3/
  expect(await sandbox.runInProcess(['jobs'])).toMatchObject({
    code: 1,
    out: expect.stringMatching(table),
  })
  const err = expect.stringMatching(/run failed on .*exit code 3.*--retry-failed/)
  expect(await backup('echo ran').end()).toMatchObject({ code: 0, out: '', err })

  const killed = retry('touch started; exec sleep 600')
  await started()
  killed.kill('SIGKILL')
  const results = await Promise.all([retry('echo ran').end(), retry('echo ran').end()])
  expect(results).toMatchObject([{ code: 0 }, { code: 0 }])
  expect(results.map(({ out }) => out).join('')).toBe('ran\n')
  expect(await retry('echo ran').end()).toMatchObject({ code: 0, out: '' })

  const { code, out } = await sandbox.runInProcess(['jobs', '--json'])
  const { runs } = JSON.parse(out) as JobReport
  expect(code).toBe(0)
  expect(runs).toMatchObject([
    { outcome: 'succeeded' },
    { outcome: 'interrupted', attempt: 2, tick: runs[2]?.tick, pid: killed.pid },
    { outcome: 'failed', attempt: 1 },
  ])
  expect((await sandbox.runInProcess(['jobs', '--runs'])).out).toMatch(
    /2 +interrupted\n.* 1 +failed: exit/,
  )
}

it('retries a failed and a killed run on SQLite', () => retriesUntilSuccess())

it('retries a failed and a killed run on Redis', { tags: ['redis', 'full'] }, async () => {
  await using server = await startServer()
  sandbox.url = server.url
  await retriesUntilSuccess(() => server.restart({ keepData: true }))
})

it('retries a failed and a killed run on PostgreSQL', {
  tags: ['postgresql', 'full'],
}, async () => {
  await using server = await startPostgres()
  sandbox.url = server.url
  await retriesUntilSuccess(() => server.stop('crash').then(() => server.start()))
})

it('does not retry a run that is in progress', async () => {
  retry('touch started; exec sleep 600')
  await started()
  expect(await retry('echo ran').end()).toMatchObject({ code: 0, out: '' })
  expect(await sandbox.runInProcess(['jobs'])).toMatchObject({
    code: 0,
    out: expect.stringMatching(/running/),
  })
  expect((await sandbox.runInProcess(['jobs', '--forget', 'backup'])).code).toBe(75)
})

describe('--once-per after a failure', () => {
  const HOUR_MS = 3_600_000
  let holdfast: Holdfast
  beforeEach(async () => {
    sandbox.url = `sqlite:${sandbox.state}/locks.db`
    holdfast = await connect(sandbox.url)
  })
  afterEach(() => holdfast.close())

  /** Records the start of an attempt at a past tick. The result's `fail` ends it without a hold. */
  async function startAttempt(hoursAgo: number, attempt: number) {
    const tick = Date.now() - hoursAgo * HOUR_MS
    const lease = await holdfast.mutex('backup').acquire({ ttlMs: 120_000 })
    const recorder = holdfast.recordRun(lease, 24 * HOUR_MS, {
      tick,
      attempt: attempt - 1,
    } as JobRun)
    await recorder?.start()
    const fail = async () => {
      await recorder?.finish({ outcome: 'failed', error: 'exit code 3' })
      await lease.release()
    }
    return { tick, fail }
  }
  const lastRun = async () => (await holdfast.jobs())[0]?.runs[0]
  const heldHours = async () => (await holdfast.inspect('backup'))!.holders[0]!.ttlMs / HOUR_MS

  it('ends the hold of a late rerun over an hour before the next tick', async () => {
    const { tick, fail } = await startAttempt(19, 1)
    await fail()
    expect(await retry('echo ran').end()).toMatchObject({ code: 0, out: 'ran\n' })
    expect(await lastRun()).toMatchObject({ tick, attempt: 2 })
    expect(await heldHours()).toBeLessThan(4)
    await holdfast.forceRelease('backup')
    expect(await retry('echo ran').end()).toMatchObject({ code: 0, out: '', err: '' })
  })

  it('starts a new tick with a full hold if --retry-failed arrives an hour early', async () => {
    await (await startAttempt(23, 1)).fail()
    expect(await retry('echo ran').end()).toMatchObject({ code: 0, out: 'ran\n' })
    expect(await lastRun()).toMatchObject({ attempt: 1 })
    expect(await heldHours()).toBeCloseTo(12, 0)
  })

  it('runs the next tick once, after a rerun that is still in progress', async () => {
    const { fail } = await startAttempt(24, 2)
    const calls = [backup('echo ran'), retry('echo ran')]
    await until(() => calls.every(({ err }) => err.includes('waiting')), { what: 'both to wait' })
    await fail()
    const results = await Promise.all(calls.map((call) => call.end()))
    expect(results.map(({ out }) => out).join('')).toBe('ran\n')
    expect(await lastRun()).toMatchObject({ attempt: 1, outcome: 'succeeded' })
  })

  it('warns if a rerun takes up half of the next period', async () => {
    await startAttempt(37, 2)
    const err = expect.stringMatching(/rerun .* still in progress.* skipped/)
    expect(await backup('echo ran').end()).toMatchObject({ code: 0, out: '', err })
  })
})

it('warns if a different job has the name, and explains a hold to --forget', async () => {
  const run = (period: string, program: string) =>
    sandbox.holdfast(['run', '--once-per', period, 'disk', '--', program, 'ran']).end()
  await run('1d', 'echo')
  expect(
    await Promise.all([run('1d', 'echo'), run('7d', 'echo'), run('1d', 'printf')]),
  ).toMatchObject([
    { code: 0, out: '', err: '' },
    { code: 0, out: '', err: expect.stringMatching(/different job .*once per 1 d.* own name/) },
    { code: 0, out: '', err: expect.stringMatching(/different job .*"echo"/) },
  ])
  const forget = () => sandbox.runInProcess(['jobs', '--forget', 'disk'])
  const err = expect.stringMatching(/minimum hold.*holdfast release/s)
  expect(await forget()).toMatchObject({ code: 75, err })
  await sandbox.runInProcess(['release', 'disk', '--force', '--yes'])
  expect((await forget()).code).toBe(0)
})

it('retries on an engine without records', { tags: ['redis'] }, async () => {
  await using a = await startServer()
  await using b = await startServer()
  await using c = await startServer()
  sandbox.url = `quorum:${a.url},${b.url},${c.url}?nodeTimeoutMs=20000`
  expect((await retry('exit 3').end()).code).toBe(3)
  expect(await retry('echo ran').end()).toMatchObject({ code: 0, out: 'ran\n' })
  expect(await retry('echo ran').end()).toMatchObject({ code: 0, out: '' })
  expect((await sandbox.runInProcess(['jobs'])).code).toBe(69)
})

it('runs silently if the ACL denies the history', { tags: ['redis'] }, async () => {
  await using server = await startServer()
  const keys = ['fence', 'line', 'alive', 'places', 'holders', 'leases'].map((key) => `~*~${key}`)
  await server.call(
    'acl',
    'setuser',
    'app',
    'on',
    '>pw',
    '+@all',
    '&*',
    '~holdfast:backup',
    // The recovery record, without which the server is refused.
    '~{holdfast:}~history',
    ...keys,
  )
  sandbox.url = server.url.replace('//', '//app:pw@')
  expect(await backup('echo ran', '-q').end()).toMatchObject({ code: 0, out: 'ran\n', err: '' })
  expect(await retry('echo ran').end()).toMatchObject({ code: 0, out: '' })
  expect(await sandbox.runInProcess(['jobs', '--json', '--url', server.url])).toMatchObject({
    code: 0,
    out: '',
  })
})

it('exits with 1 for an overdue job until it is forgotten, and for a missing one', async () => {
  sandbox.url = `sqlite:${sandbox.state}/jobs.db`
  await using holdfast = await connect(sandbox.url)
  await oncePer(holdfast.mutex('old\u001b'), 2, () => 1, { minHoldMs: 0 })
  const check = () => sandbox.runInProcess(['jobs', '--grace', '0'])
  await until(async () => (await check()).code === 1, { what: 'the job to be overdue' })
  expect((await check()).out).toContain('old\\u{1b}  overdue')
  expect((await sandbox.runInProcess(['jobs', '--forget', 'old\u001b'])).code).toBe(0)
  expect(await check()).toMatchObject({ code: 0, out: expect.stringContaining('jobs.db') })
  expect((await sandbox.runInProcess(['jobs', 'old'])).code).toBe(1)
  expect((await sandbox.runInProcess(['jobs', '--forget', 'old'])).code).toBe(1)
})

it('rejects --retry-failed without --once-per', async () => {
  expect((await sandbox.runInProcess(['run', '--retry-failed', 'job', '--', 'true'])).code).toBe(64)
})

it('skips a tick that schedule has run, and lists why ticks were skipped', async () => {
  sandbox.url = `sqlite:${sandbox.state}/locks.db`
  await using holdfast = await connect(sandbox.url)
  const job = vi.fn(() => sleep(30))
  const handle = schedule(holdfast, 'backup', { everyMs: 10 }, job)
  await until(() => job.mock.calls.length >= 2, { what: 'two runs' })
  await handle.stop()
  expect(await backup('echo ran').end()).toMatchObject({ code: 0, out: '' })
  expect((await sandbox.runInProcess(['jobs', '--runs'])).out).toMatch(/skipped.*: overlap/)
})

it('says how to list the jobs after "jobs list", unless a job has that name', async () => {
  const record = (name: string) =>
    sandbox.holdfast(['run', name, '--once-per', '1d', '--', 'true']).end()
  expect(await record('backup')).toMatchObject({ code: 0 })
  expect(await sandbox.runInProcess(['jobs', 'list'])).toMatchObject({
    code: 1,
    err: expect.stringMatching(/starts with "list".* run holdfast jobs without a name\.\n$/),
  })
  expect(await record('list')).toMatchObject({ code: 0 })
  const found = await sandbox.runInProcess(['jobs', 'list', '--names'])
  expect(found).toMatchObject({ code: 0, out: 'list\n', err: '' })
})
