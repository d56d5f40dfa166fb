import { existsSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { connect, type Holdfast } from 'holdfast'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { writeJobHistory } from '../support/jobs/write-history.ts'
import { CliSandbox, main, type Run, root, until } from './support.ts'

vi.setConfig({ testTimeout: 120_000 })

let sandbox: CliSandbox
let holdfast: Holdfast

beforeEach(async () => {
  sandbox = new CliSandbox()
  sandbox.url = `sqlite:${sandbox.state}/locks.db`
  holdfast = await connect(sandbox.url)
})
afterEach(async () => {
  await holdfast.close()
  sandbox.dispose()
})

const jobs = (...args: string[]) => sandbox.runInProcess(['jobs', ...args])
const report = async (prefix: string) => (await holdfast.jobs({ prefix }))[0]
const ended = (outcome: string) =>
  until(async () => (await report('invoices'))?.runs[0]?.outcome === outcome, { what: outcome })

async function startReplica(): Promise<Run> {
  const run = sandbox.run(process.execPath, [
    join(root, 'test/cli/job-worker.mjs'),
    `${sandbox.url}`,
  ])
  await until(async () => (await holdfast.jobs()).length === 2, { what: 'both jobs' })
  return run
}

it('runs a job, shows its whole failure and reruns the tick', { tags: ['linux'] }, async () => {
  writeFileSync(sandbox.file('broken'), '')
  const replica = await startReplica()
  expect(await jobs('--run-now', 'invoices', '--yes', '--wait=1m')).toMatchObject({
    code: 0,
    out: expect.stringContaining(`has started in process ${replica.pid}`),
  })
  await ended('failed')
  const { code, out } = await jobs('invoices', '--runs')
  expect(code).toBe(1)
  expect(out).toMatch(/TypeError: <img.*\n +by https.*\n +at sendInvoices/)
  expect(out).toMatch(/Caused by AggregateError\n +1\. Error \[ECONNREFUSED\]: .* api_key=…/)
  const narrow = await sandbox.terminal(`"${process.execPath}" "${main}" jobs invoices`).end()
  expect(narrow.out.replace(/\s+/g, ' ')).toContain('connect failed with api_key=…')

  rmSync(sandbox.file('broken'))
  const retry = () => jobs('--retry-failed', 'invoices', '--yes', '--wait=1m', '--json')
  const { tick } = (await report('invoices'))!.runs[0]!
  expect(JSON.parse((await retry()).out)).toMatchObject({ status: 'started', run: { tick } })
  await ended('succeeded')
  expect(await retry()).toMatchObject({ code: 1, out: expect.stringContaining('not-failed') })
  await until(() => replica.out.split('\n').length > 2, { what: 'the output of both runs' })
  expect(replica.out).toBe(`invoices ${tick}\n`.repeat(2))
})

it('pauses only after a confirmation, and lists the pause', { tags: ['linux'] }, async () => {
  await startReplica()
  const answer = async (keys: string) => {
    const run = sandbox.terminal(`"${process.execPath}" "${main}" jobs --pause heartbeat`)
    await until(() => run.out.includes('Pause this job?'), { what: 'the question' })
    expect(run.out.replace(/\s+/g, ' ')).toContain('No tick runs until the job is resumed.')
    run.type(keys)
    return [(await run.end()).code, (await report('heartbeat'))?.paused]
  }
  expect(await answer('n\n')).toEqual([1, false])
  expect(await answer('y\n')).toEqual([0, true])
  expect((await jobs('heartbeat')).out).toMatch(/heartbeat .*paused/)
  expect(await sandbox.runInProcess(['status', '--check', '--grace=0'])).toMatchObject({
    code: 0,
    out: expect.stringMatching(/Paused jobs\n +heartbeat/),
  })
  expect((await jobs('--resume', 'heartbeat', '-y')).out).toContain('now active')
  expect((await report('heartbeat'))?.paused).toBe(false)
})

it('reports a forgotten job that is still scheduled, and one without a process', async () => {
  const replica = await startReplica()
  expect(await jobs('--forget', 'invoices')).toMatchObject({
    code: 0,
    err: expect.stringMatching(/^[^\n]*still schedules this job[^\n]*\n$/),
  })
  replica.kill('SIGKILL')
  await replica.end()
  await holdfast.forceRelease('heartbeat')
  expect(await jobs('--run-now', 'heartbeat', '--yes', '--wait=0')).toMatchObject({
    code: 75,
    out: expect.stringContaining('No process has started'),
  })
})

it.each([
  [64, 'Add --yes', ['--pause', 'cron']],
  [64, 'cannot be combined', ['--pause', 'a', '--resume', 'a']],
  [64, 'no prefix', ['a', '--run-now', 'a']],
  [1, 'no job is named "typo"', ['--pause', 'typo', '--yes']],
  [1, 'has no controls', ['--run-now', 'cron', '--yes']],
])('exits with %i and says "%s"', async (expected, text, args) => {
  await writeJobHistory(holdfast, 'cron', { oncePerMs: 3_600_000 })
  const { code, out, err } = await jobs(...args)
  expect([code, out + err]).toEqual([expected, expect.stringContaining(text)])
})

it.each(['--pause', '--run-now', '--forget'])('%s does not create a database', async (flag) => {
  const file = sandbox.file('mistyped.db')
  expect(await jobs(flag, 'invoices', '--yes', `--url=sqlite:${file}`)).toMatchObject({
    code: 1,
    err: expect.stringContaining('there is no such database'),
  })
  expect(existsSync(file)).toBe(false)
})
