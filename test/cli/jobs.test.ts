import { setTimeout as sleep } from 'node:timers/promises'
import { connect, type JobReport } from 'holdfast'
import { schedule } from 'holdfast/schedule'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { writeJobHistory } from '../support/jobs/write-history.ts'
import { startPostgres } from '../support/servers/postgres.ts'
import { startServer } from '../support/servers/servers.ts'
import { CliSandbox, type Run, until } from './support.ts'

let sandbox: CliSandbox
beforeEach(() => {
  sandbox = new CliSandbox()
})
afterEach(() => sandbox.dispose())

// A tick of two minutes ago. No other passes during a test.
const due = new Date(Date.now() - 120_000)
const CRON = `${due.getUTCMinutes()} ${due.getUTCHours()} * * *`

const backup = (line: string, ...flags: string[]): Run =>
  sandbox.holdfast(['run', '--cron', CRON, '--timezone=UTC', ...flags, 'backup', '-c', line])
const retry = (line: string): Run => backup(line, '--retry-failed', '--ttl', '5', '--grace', '0.1')
const started = () => until(() => sandbox.has('started'), { what: 'the command to start' })

async function retriesUntilSuccess(restart?: () => Promise<void>): Promise<void> {
  expect((await backup('exit 3').end()).code).toBe(3)
  await restart?.()
  await sandbox.runInProcess(['recovery', 'end', '--yes'])
  const table = /backup +failed +\d{4}-.* \* UTC +exit code 3/
  expect(await sandbox.runInProcess(['jobs'])).toMatchObject({
    code: 1,
    out: expect.stringMatching(table),
  })
  const err = expect.stringMatching(/run failed on .*exit code 3.*--retry-failed/)
  expect(await backup('echo ran').end()).toMatchObject({ code: 1, out: '', err })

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
    /2 +interrupted \(manual\)\n.* 1 +failed: exit/,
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

it('explains a minimum hold to --forget', async () => {
  sandbox.url = `sqlite:${sandbox.state}/locks.db`
  await using holdfast = await connect(sandbox.url)
  await holdfast
    .mutex('disk')
    .run((lease) => writeJobHistory(holdfast, lease), { minHoldMs: 3_600_000 })
  const forget = () => sandbox.runInProcess(['jobs', '--forget', 'disk'])
  const err = expect.stringMatching(/minimum hold.*holdfast release/s)
  expect(await forget()).toMatchObject({ code: 75, err })
  await sandbox.runInProcess(['release', 'disk', '--force', '--yes'])
  expect((await forget()).code).toBe(0)
})

it('runs a command at most once an hour on a quorum, which has no jobs', {
  tags: ['redis'],
}, async () => {
  await using a = await startServer()
  await using b = await startServer()
  await using c = await startServer()
  sandbox.url = `quorum:${a.url},${b.url},${c.url}?nodeTimeoutMs=20000`
  const hourly = () =>
    sandbox.holdfast(['run', '-n', '-E', '0', '--min-hold', '1h', 'backup', '-c', 'echo ran']).end()
  expect(await hourly()).toMatchObject({ code: 0, out: 'ran\n' })
  expect(await hourly()).toMatchObject({ code: 0, out: '' })
  expect((await sandbox.runInProcess(['jobs'])).code).toBe(69)
})

it('exits with 1 for an overdue job until it is forgotten, and for a missing one', async () => {
  sandbox.url = `sqlite:${sandbox.state}/jobs.db`
  await using holdfast = await connect(sandbox.url)
  await writeJobHistory(holdfast, 'old\u001b', { everyMs: 2 })
  const check = () => sandbox.runInProcess(['jobs', '--grace', '0'])
  await until(async () => (await check()).code === 1, { what: 'the job to be overdue' })
  expect((await check()).out).toContain('old\\u{1b}  overdue')
  expect((await sandbox.runInProcess(['jobs', '--forget', 'old\u001b'])).code).toBe(0)
  expect(await check()).toMatchObject({ code: 0, out: expect.stringContaining('jobs.db') })
  expect((await sandbox.runInProcess(['jobs', 'old'])).code).toBe(1)
  expect((await sandbox.runInProcess(['jobs', '--forget', 'old'])).code).toBe(1)
})

it('lists why ticks were skipped', async () => {
  sandbox.url = `sqlite:${sandbox.state}/locks.db`
  await using holdfast = await connect(sandbox.url)
  const job = vi.fn(() => sleep(30))
  const handle = schedule(holdfast, 'backup', { everyMs: 10 }, job)
  await until(() => job.mock.calls.length >= 2, { what: 'two runs' })
  await handle.stop()
  expect((await sandbox.runInProcess(['jobs', '--runs'])).out).toMatch(/skipped.*: overlap/)
})

it('says how to list the jobs after "jobs list", unless a job has that name', async () => {
  const record = (name: string) =>
    sandbox.holdfast(['run', name, '--cron', CRON, '--timezone=UTC', '--', 'true']).end()
  expect(await record('backup')).toMatchObject({ code: 0 })
  expect(await sandbox.runInProcess(['jobs', 'list'])).toMatchObject({
    code: 1,
    err: expect.stringMatching(/starts with "list".* run holdfast jobs without a name\.\n$/),
  })
  expect(await record('list')).toMatchObject({ code: 0 })
  const found = await sandbox.runInProcess(['jobs', 'list', '--names'])
  expect(found).toMatchObject({ code: 0, out: 'list\n', err: '' })
})
