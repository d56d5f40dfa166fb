// @module-tag redis

import { connect, type Holdfast, type JobRun } from 'holdfast'
import { scheduleEach } from 'holdfast/schedule'
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { inspect } from '../../src/core/admin/inspection.ts'
import { CONTROLS_NAME } from '../../src/core/jobs/controls.ts'
import { type History, writeHistory } from '../../src/core/jobs/history.ts'
import { historyOf, runOf } from '../support/jobs/job-history.ts'
import { startProxy } from '../support/network/proxy.ts'
import { type RunningServer, startServer } from '../support/servers/servers.ts'
import { CliSandbox, main, type Result, type Run, until } from './support.ts'

vi.setConfig({ testTimeout: 120_000 })

const HOUR_MS = 3_600_000
const DAY_MS = 24 * HOUR_MS
const BATCH_SIZE = 32

let server: RunningServer
let holdfast: Holdfast
let sandbox: CliSandbox
/** The tick of the stored failures, each of which ended a second later. */
let failedAt: number
beforeEach(async () => {
  server = await startServer()
  holdfast = await connect(server.url, { ttlMs: 600_000, requestTimeoutMs: 60_000 })
  sandbox = new CliSandbox()
  sandbox.url = server.url
  failedAt = Math.floor((Date.now() - HOUR_MS) / 1000) * 1000
})
afterEach(async () => {
  sandbox.dispose()
  await holdfast.close()
  await server.stop()
})

const cli = (line: string): Promise<Result> => sandbox.runInProcess(line.split(' '))
const flat = (text: string): string => text.replace(/\s+/g, ' ')
const commandsIn = (text: string): string[] => text.match(/(?<=^ {6}holdfast ).*/gm) ?? []
const parseLines = (text: string): unknown[] => text.match(/.+/g)?.map((l) => JSON.parse(l)) ?? []
const retryLine = (): string =>
  `jobs --retry-family report --since ${new Date(failedAt + 1000).toISOString().replace('.000', '')}`

async function requested(): Promise<string[]> {
  return (await holdfast.jobs()).flatMap(({ name, requested }) => requested.map(() => name))
}

/** Stores a failed row of the family `report`, whose next tick is a day away. */
function storeFailure(
  id: string | number,
  error = 'down',
  tick = failedAt,
  end: Partial<JobRun> = {},
): Promise<unknown> {
  const fields: Partial<History> = {
    schedule: { everyMs: 365 * DAY_MS },
    cursor: Date.now(),
    nextTick: Date.now() + DAY_MS,
    row: { family: 'report', graceMs: 60_000, listedAt: tick },
  }
  const history = historyOf([runOf(tick, { outcome: 'failed', error, ...end })], fields)
  return holdfast
    .mutex(`report:${id}`)
    .run((lease) => writeHistory(holdfast.runtime, lease, history, Date.now()))
}

it('repairs an outage once, however late or often the printed commands are run', async () => {
  const rows = ['a', 'b', 'c'].map((id) => ({ id, cron: '0 0 0 1 1 * 2999' }))
  const sent: string[] = []
  let isDown = true
  scheduleEach(holdfast, 'report', { list: () => rows, onError() {} }, ({ row }) => {
    if (isDown) throw new Error(`no mailbox for ${row.id}`)
    sent.push(row.id)
  })
  const allJobs = (outcome: string | undefined): Promise<unknown> =>
    until(
      async () =>
        (await holdfast.jobs()).filter((j) => j.runs[0]?.outcome === outcome).length === 3,
      { what: `three jobs with the outcome ${outcome}` },
    )
  await allJobs(undefined)
  await Promise.all(rows.map(({ id }) => holdfast.runJob(`report:${id}`, { timeoutMs: 0 })))
  await allJobs('failed')
  const paste = (line: string): Promise<Result> =>
    sandbox.holdfast([...line.split(' '), '--yes']).end()
  expect((await paste('jobs --defer-family report')).code).toBe(0)

  const [, section = ''] = (await cli('status')).out.split('Deferred families')
  const [retry = '', resume = ''] = commandsIn(section)
  isDown = false
  for (const { code, out, err } of [await paste(retry), await paste(retry)]) {
    expect({ code, out, err }).toEqual({
      code: 0,
      out: 'report: Requested a rerun of 3 of 3 jobs. The runs start when the family is resumed.\n',
      err: '',
    })
  }
  const waiting = (await cli('status')).out
  expect(waiting).toContain('3 requested reruns, waiting until the family is resumed')
  expect([commandsIn(waiting), sent]).toEqual([[resume], []])
  expect(await paste(resume)).toMatchObject({
    code: 0,
    out: expect.stringContaining('is resumed'),
    err: '',
  })
  await allJobs('succeeded')

  expect(await paste(retry)).toMatchObject({
    code: 0,
    out: expect.stringContaining('Nothing was changed'),
  })
  expect(await paste(resume)).toMatchObject({
    code: 0,
    out: 'report: The family was not deferred.\n',
  })
  expect([sent.sort(), await requested()]).toEqual([['a', 'b', 'c'], []])
  expect((await cli('status --check')).code).toBe(0)
})

describe('--defer-family', () => {
  it('teaches the order, and does not warn', async () => {
    await storeFailure(1)
    expect(await cli('jobs --defer-family report -y')).toMatchObject({
      code: 0,
      out: expect.stringMatching(/now deferred.* rerun its failed ticks first, and then resume/),
      err: '',
    })
    const { code, out, err } = await cli('jobs --defer-family report -y --json')
    expect([code, parseLines(out), err]).toEqual([0, [{ name: 'report', status: 'unchanged' }], ''])
  })

  it.each(['--defer-family', '--pause'])('%s does not read every row', async (flag) => {
    await Promise.all(Array.from({ length: 300 }, (_, id) => storeFailure(id)))
    await server.call('CONFIG', 'RESETSTAT')
    const { out, err } = await cli(`jobs ${flag} report -y`)
    expect(out + err).toMatch(/now deferred|is a family/)
    const calls = (await server.cli('INFO', 'commandstats')).match(/(?<=_eval\w*:calls=)\d+/g)!
    expect(calls.reduce((sum, each) => sum + Number(each), 0)).toBeLessThan(150)
  })

  it('makes a request on one row wait for the resumption', async () => {
    await storeFailure(1)
    await storeFailure(2)
    await holdfast.deferFamily('report')
    for (const flag of ['--run-now', '--retry-failed']) {
      expect(await cli(`jobs ${flag} report:1 -y`)).toMatchObject({
        code: 75,
        out: 'report:1: The run is requested, and waits until its family is resumed.\n',
      })
    }
    expect(await cli('jobs --retry-failed report:1 --same-error -y')).toMatchObject({
      code: 0,
      out: expect.stringMatching(/2 of 2 jobs\. .*wait until it is resumed/),
    })
  })
})

describe('--resume-family', () => {
  beforeEach(async () => {
    await storeFailure(1)
    await storeFailure('old', 'gone', failedAt - 30 * DAY_MS)
    await holdfast.deferFamily('report')
  })

  it('asks first, with the rerun that should precede it', { tags: ['linux'] }, async () => {
    const answer = async (keys: string): Promise<[string, unknown, boolean]> => {
      const run = sandbox.terminal(`"${process.execPath}" "${main}" jobs --resume-family report`)
      await until(() => run.out.includes('Resume this family?'), { what: 'the question' })
      run.type(keys)
      const { out, code } = await run.end()
      return [out, code, (await holdfast.job('report:1'))?.deferredAt !== undefined]
    }
    const [question, ...declined] = await answer('n\n')
    expect(flat(question)).toMatch(/deferred for .+\. 1 job has failed, with no rerun requested/)
    expect([question, declined]).toEqual([
      expect.stringContaining(`\n  holdfast ${retryLine()}\r\n`),
      [1, true],
    ])
    await cli(`${retryLine()} -y`)
    // The month-old failure must not become the next thing to rerun.
    expect(await answer('y\n')).toEqual([expect.not.stringContaining('--retry-family'), 0, false])
    expect(await requested()).toEqual(['report:1'])
  })

  it('ends no later deferral if status has printed it', async () => {
    const resume = commandsIn((await cli('status')).out).at(-1)
    await holdfast.resumeFamily('report')
    await holdfast.deferFamily('report')
    const { code, out, err } = await cli(`${resume} -y --json`)
    expect([code, out, parseLines(err)]).toMatchObject([
      1,
      '',
      [{ type: 'error', message: expect.stringContaining('deferred again') }],
    ])
    expect(await holdfast.job('report:1')).toHaveProperty('deferredAt')
  })

  it('fails for an unknown family, without claiming that nothing was stored', async () => {
    const { code, err } = await cli('jobs --resume-family report:1 -y')
    expect([code, flat(err)]).toEqual([
      1,
      expect.stringContaining('any deferral of this family has ended'),
    ])
    expect(await holdfast.job('report:1')).toHaveProperty('deferredAt')
  })

  it('warns of that rerun with --yes, unless the family is not deferred', async () => {
    const { code, out, err } = await cli('jobs --resume-family report -y --json')
    expect([code, parseLines(out), parseLines(err)]).toMatchObject([
      0,
      [{ name: 'report', status: 'changed' }],
      [{ type: 'warning', message: expect.stringContaining(`holdfast ${retryLine()}`) }],
    ])
    expect(await cli('jobs --resume-family report -y')).toMatchObject({ code: 0, err: '' })
  })
})

describe('--retry-family', () => {
  it('selects failures by a duration or by a time in any zone', async () => {
    await storeFailure('new')
    await storeFailure('old', 'down', failedAt - 5 * HOUR_MS)
    const retry = async (since: string): Promise<unknown[]> => {
      const { code, out } = await cli(`jobs --retry-family report --since ${since} -y --json`)
      return [code, ...parseLines(out), await requested()]
    }
    const result = (count: number) => ({ name: 'report', jobs: 2, requested: count, skipped: 0 })
    expect(await retry('30m')).toEqual([0, result(0), []])
    expect(await retry('2h')).toEqual([0, result(1), ['report:new']])
    const inTokyo = new Date(failedAt + 3 * HOUR_MS).toISOString().replace('Z', '+09:00')
    expect(await retry(inTokyo)).toEqual([0, result(2), ['report:new', 'report:old']])
  })

  /** Slow replies keep the rerun going until the test acts. */
  async function startLongRerun(...flags: string[]): Promise<Run> {
    await Promise.all(Array.from({ length: 15 * BATCH_SIZE }, (_, id) => storeFailure(id)))
    const proxy = await startProxy({ targetPort: server.port })
    onTestFinished(() => proxy.stop())
    proxy.delay({ replyMs: 100 })
    const args = [...retryLine().split(' '), '--yes', ...flags]
    const run = sandbox.holdfast(args, { HOLDFAST_URL: proxy.url })
    await until(() => run.err.includes('Checked'), { what: 'progress' })
    return run
  }

  it('shows its progress, and can be repeated after Ctrl-C', { tags: ['linux'] }, async () => {
    const run = await startLongRerun()
    run.kill('SIGINT')
    const { code, out, err } = await run.end()
    expect([code, out]).toEqual([130, ''])
    expect(err).toMatch(/^holdfast jobs: Checked \d+ of 480 jobs; reruns requested: \d+\n/)
    expect(err).toContain(`It is safe to repeat: holdfast ${retryLine()}\n`)
    // The lock of the controls has been released, instead of being left to expire.
    expect(await inspect(holdfast.runtime, CONTROLS_NAME)).toBeNull()
    expect((await cli(`${retryLine()} -y`)).out).toContain('a rerun of 480 of 480 jobs')
    expect(await requested()).toHaveLength(480)
  })

  it('says in JSON that it can be repeated after an error', { tags: ['full'] }, async () => {
    const run = await startLongRerun('--json')
    await server.call('ACL', 'SETUSER', 'default', '-@scripting')
    const { code, out, err } = await run.end()
    await server.call('ACL', 'SETUSER', 'default', '+@all')
    expect([code, out]).toEqual([69, ''])
    expect(parseLines(err)[0]).toMatchObject({ type: 'progress', total: 480 })
    expect(parseLines(err)).toContainEqual(
      expect.objectContaining({
        type: 'warning',
        message: expect.stringMatching(/safe to repeat/),
      }),
    )
    expect(parseLines(err)).toContainEqual(expect.objectContaining({ type: 'error', exitCode: 69 }))
  })
})

it('prints a command that repeats no run whose function has returned', async () => {
  await storeFailure(1)
  await storeFailure(2, 'lost', failedAt, { outcome: 'interrupted', returned: true })
  const status = await cli('status')
  const [command = ''] = commandsIn(status.out)
  const rerun = await cli(`${command} --yes`)
  expect(await requested()).toEqual(['report:1'])
  expect(flat(status.out)).toContain('The rerun omits 1 job whose function returned')
  expect(flat(rerun.out)).toContain('left out, because the function has returned')
})

it("points from a job's controls to those of the family", async () => {
  await storeFailure(1)
  const pointers = Object.entries({
    pause: 'holdfast jobs --defer-family report',
    cancel: 'holdfast jobs --defer-family report',
    resume: 'holdfast jobs --resume-family report',
    'retry-failed': 'holdfast jobs --retry-family report --since',
    'run-now': 'holdfast jobs --retry-family report --since',
    forget: '"Remove rows or a family"',
  })
  const check = async ([flag, pointer]: [string, string]): Promise<void> => {
    const { code, out, err } = await cli(`jobs --${flag} report -y`)
    expect([code, out, err], flag).toEqual([1, '', expect.stringContaining(pointer)])
  }
  await Promise.all(pointers.map(check))
  expect(await holdfast.jobs()).toMatchObject([{ paused: false, requested: [] }])
})

it('stores nothing for an unknown family or invalid usage', async () => {
  await storeFailure(1)
  const keys = await server.cli('DBSIZE')
  for (const [expected, text, line] of [
    [1, 'no family named "repor"', '--defer-family repor -y'],
    [64, 'Add a unit', '--retry-family report --since 2 -y'],
    [1, 'no family named "typo"', '--retry-family typo --since 2h -y'],
    [64, 'Add --yes', '--defer-family report'],
    [64, 'name', '--defer-family= -y'],
    [64, 'name', '--retry-family= --since 2h -y'],
    [64, 'no prefix', 'report --defer-family report -y'],
    [64, 'cannot be combined', '--defer-family report --resume-family report -y'],
    [
      64,
      '--if-deferred-at needs',
      '--defer-family report --if-deferred-at 2026-01-31T02:30:00Z -y',
    ],
    [64, '--if-deferred-at must be a time', '--resume-family report --if-deferred-at 2h -y'],
    [64, '--since needs --retry-family', '--since 2h'],
    [64, '--retry-family needs --since', '--retry-family report -y'],
    [64, 'a time with a zone', '--retry-family report --since 2026-01-31T02:30:00 -y'],
    [64, 'a duration such as 2h', '--retry-family report --since 1767225600 -y'],
    [64, 'in the future', '--retry-family report --since 2999-01-01T00:00:00Z -y'],
    [64, 'over 10 years ago', '--retry-family report --since 2006-01-01T00:00:00Z -y'],
  ] as const) {
    const { code, out, err } = await cli(`jobs ${line}`)
    expect([code, out, err], line).toEqual([expected, '', expect.stringContaining(text)])
    expect(err).not.toContain('warning')
  }
  expect([await server.cli('DBSIZE'), await requested()]).toEqual([keys, []])
})

describe('status and jobs', () => {
  it("show a family's most frequent errors, and one repair", async () => {
    for (const id of [1, 2, 3]) await storeFailure(id, `503 from /reports/${id}?token=hunter2`)
    for (const id of [4, 5]) await storeFailure(id, 'socket \u001B[2Jclosed')
    await storeFailure(6, 'no mailbox')
    await storeFailure(7, 'quota')
    await holdfast.runJob('report:7', { retryFailed: true, timeoutMs: 0 })
    const { out } = await cli('status')
    expect(out.split('Job failed\n')[1]?.split('\n', 6)).toEqual([
      expect.stringMatching(/^ {2}report: 7 jobs of this family have failed, the first 1 h/),
      expect.stringMatching(/^ {4}report:(\d) and 2 more: 503 from \/reports\/\1\?token=…$/),
      expect.stringMatching(/^ {4}report:\d and 1 more: socket \\u\{1b\}\[2Jclosed$/),
      expect.stringMatching(/^ {4}report:\d: (no mailbox|quota)$/),
      '    … and 1 job with 1 other error',
      '    Pending: 1 requested rerun, waiting for a process with a free slot',
    ])
    const listed = (await cli('jobs --problems')).out
    expect([commandsIn(out), commandsIn(listed)]).toEqual([[retryLine()], [retryLine()]])
    expect(listed).toMatch(/^report:2 +failed .* 503 from \/reports\/2\?token=…$/m)
    const json = JSON.parse((await cli('status --json')).out)
    expect([json.problems.length, json.deferredFamilies]).toEqual([7, undefined])
  })

  it('show a deferral, with commands only if no job of the family is hidden', async () => {
    await storeFailure(1)
    await holdfast.deferFamily('report')
    for (const line of ['status', 'status rep', 'jobs --problems']) {
      const [, section = ''] = (await cli(line)).out.split('Deferred families\n')
      expect(flat(section), line).toMatch(
        /^ report: deferred for \d.*? When the cause is fixed, rerun .*defer, rerun, resume/,
      )
      expect(commandsIn(section), line).toEqual([
        retryLine(),
        expect.stringMatching(/^jobs --resume-family report --if-deferred-at \S+Z$/),
      ])
    }
    for (const line of ['status report:1', 'jobs --exact report:1']) {
      const { out } = await cli(line)
      expect(out, line).toContain('report: deferred for')
      expect(out, line).not.toMatch(/--\w+-family/)
    }
    expect((await cli('jobs')).out).toMatch(/^report:1 +failed, deferred /m)
    expect((await cli('jobs --runs')).out).toMatch(/deferred with its family since \d{4}-/)
    expect(JSON.parse((await cli('status --json')).out).deferredFamilies).toEqual([
      { name: 'report', ageMs: expect.any(Number) },
    ])
  })
})
