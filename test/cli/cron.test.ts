// @module-tag isolated
// @module-tag posix
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { hostname } from 'node:os'
import { connect, type Holdfast } from 'holdfast'
import { runTick } from 'holdfast/schedule'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { codeOf } from '../support/docs/blocks.mjs'
import { excerpt } from '../support/docs/prose.ts'
import { runOf } from '../support/jobs/job-history.ts'
import { storeHistory } from '../support/jobs/jobs.ts'
import { CliSandbox, main, type Run, until } from './support.ts'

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

// A tick of two minutes ago, in Tokyo. No other passes during a test.
const due = new Date(Math.floor(Date.now() / 60_000 - 2) * 60_000)
const CRON = `${due.getUTCMinutes()} ${(due.getUTCHours() + 9) % 24} * * *`
const TICK = due.toISOString().replace('.000', '')
const call = (args: string[], env: NodeJS.ProcessEnv = { TZ: 'Asia/Tokyo' }): Run =>
  sandbox.holdfast(['run', '--cron', CRON, 'backup', ...args], env)
const cron = (line: string, ...flags: string[]): Run => call([...flags, '--', 'sh', '-c', line])
const jobs = (...args: string[]) => sandbox.runInProcess(['jobs', ...args])
const runs = async () => (await holdfast.jobs())[0]?.runs
const started = () => until(() => sandbox.has('started'), { what: 'the command to start' })
const skipped = (pattern: RegExp, code = 0) => ({
  code,
  out: '',
  err: expect.stringMatching(pattern),
})

it("runs a tick once, in the machine's zone, and warns only of a different job", async () => {
  const results = await Promise.all([1, 2].map(() => cron('echo $HOLDFAST_TICK').end()))
  expect(results).toMatchObject([
    { code: 0, err: '' },
    { code: 0, err: '' },
  ])
  expect(results.map(({ out }) => out).join('')).toBe(`${TICK}\n`)
  expect(await cron('echo ran', '--label=other', '-E9').end()).toMatchObject({
    ...skipped(/different job \("sh"\)/),
    code: 9,
  })
  expect((await cron('echo ran', '--label=other', '-q').end()).err).toBe('')
  // The same job, after its line has moved to -c on this machine.
  expect(await call(['-c', 'sh ./backup']).end()).toMatchObject({ code: 0, out: '', err: '' })
  expect(await call(['-c', 'echo ran']).end()).toMatchObject(skipped(/different job/))
})

it.each([
  [[`--cron=${CRON}`, '--timezone=Asia/Tokyo']],
  [['-n', '--min-hold=12h', '--namespace=shop']],
])(
  'records no run without a URL, so that the corrected line still runs the job: %j',
  async (flags) => {
    const line = ['run', '-q', ...flags, 'a', '-c', 'echo ran']
    expect(await sandbox.holdfast(line, { HOLDFAST_URL: undefined }).end()).toMatchObject({
      code: 64,
      out: '',
      err: expect.stringMatching(/there is no URL.*BusyBox cron/),
    })
    const corrected = await sandbox.holdfast(line, { HOLDFAST_URL: 'sqlite:' }).end()
    expect(corrected).toMatchObject({ code: 0, out: 'ran\n', err: '' })
  },
)

it('warns at every call that does not fit its expression, even with -q', async () => {
  const env = { TZ: 'America/New_York', CRON_TZ: 'Asia/Tokyo' }
  expect((await call(['-q', '-c', 'true'], env).end()).err).toMatch(/New_York.*Asia\/Tokyo/)
  const { err } = await call(['-q', '--json', '-c', 'true'], env).end()
  expect(JSON.parse(err)).toMatchObject({ type: 'warning', code: 'job-trigger', lock: 'backup' })
})

it('warns of a mistyped expression once a day for each job', async () => {
  const warns = async (name: string) => {
    const { err } = await sandbox.holdfast(['run', '--cron=* /1 * * * *', name, '-c', 'true']).end()
    return err.includes('You probably meant "*/1 * * * *"')
  }
  expect([await warns('a'), await warns('b'), await warns('a')]).toEqual([true, true, false])
})

it('suggests MON#1 for the first week together with a weekday', async () => {
  const { err } = await sandbox.holdfast(['run', '--cron=0 9 1-7 * MON', 'a', '-c', 'true']).end()
  expect(err).toContain('Write "0 9 * * MON#1" for both')
})

it('warns at every call whose timing differs from the last, even with -q', async () => {
  await cron('true').end()
  for (const zone of ['Asia/Kolkata', 'Asia/Tokyo']) {
    const { err } = await cron('true', '-q', '--json', `--timezone=${zone}`).end()
    expect(err).toContain('"code":"job-conflict"')
  }
})

describe('one line without --timezone, on machines in two zones', () => {
  // There, the line's latest tick was an hour before that of Tokyo.
  const inEast = (line: string) => call(['-c', line], { TZ: 'Australia/Brisbane' }).end()
  const OTHER_ZONE =
    /skipped, because .+ has started this tick in the time zone Australia\/Brisbane.*--timezone/

  it('runs once, names the other machine even with -q, and keeps the stored zone', async () => {
    expect((await inEast('echo ran')).out).toBe('ran\n')
    const result = await cron('echo ran', '-q').end()
    expect(result).toMatchObject(skipped(OTHER_ZONE))
    expect(result.err).toContain(hostname())
    expect((await holdfast.job('backup'))?.schedule).toMatchObject({
      timezone: 'Australia/Brisbane',
    })
  })

  it('exits with 1 if that run has failed, and reruns it once with --retry-failed', async () => {
    await inEast('exit 3')
    expect(await cron('echo ran').end()).toMatchObject(skipped(OTHER_ZONE, 1))
    expect((await cron('echo ran', '--retry-failed').end()).out).toBe('ran\n')
    const again = call(['--retry-failed', '-c', 'echo ran'], { TZ: 'Australia/Brisbane' })
    expect(await again.end()).toMatchObject({ code: 0, out: '' })
  })

  it('does not repeat a tick that the other machine has repaired', async () => {
    await inEast('exit 3')
    await call(['--retry-failed', '-c', 'true'], { TZ: 'Australia/Brisbane' }).end()
    expect(await cron('echo ran', '--retry-failed').end()).toMatchObject(skipped(OTHER_ZONE))
  })

  it('does not repeat a failed tick that an extra run of the other machine has made up for', async () => {
    await inEast('exit 3')
    await holdfast.runJob('backup', { timeoutMs: 0 })
    await inEast('true')
    expect(await cron('echo ran', '--retry-failed').end()).toMatchObject(skipped(OTHER_ZONE))
  })

  it('runs once if the ticks are exactly half a period apart', async () => {
    const line = ['run', `--cron=${due.getUTCMinutes()} * * * *`, 'report', '-c', 'echo ran']
    expect((await sandbox.holdfast(line, { TZ: 'Asia/Kolkata' }).end()).out).toBe('ran\n')
    expect(await sandbox.holdfast(line, { TZ: 'UTC' }).end()).toMatchObject(skipped(/time zone/))
  })

  it('loses no run on a machine whose zone has changed since the previous tick', async () => {
    // There, the line's latest tick was 23 hours ago.
    expect((await call(['-c', 'echo ran'], { TZ: 'Asia/Shanghai' }).end()).out).toBe('ran\n')
    expect((await cron('echo $HOLDFAST_TICK').end()).out).toBe(`${TICK}\n`)
  })
})

it("names the system's zone, which TZ hides, if the call fits it", { tags: ['root'] }, async () => {
  const inTokyo = `set -e
    mkdir -p etc zoneinfo/Asia; touch zoneinfo/Asia/Tokyo; ln -s "$PWD/zoneinfo/Asia/Tokyo" etc/localtime
    mount -t overlay -o lowerdir="$PWD/etc:/etc" overlay /etc; exec "$@"`
  const command = [process.execPath, main, 'run', '--cron', CRON, 'backup', '-c', 'true']
  const run = sandbox.run('unshare', ['--mount', 'sh', '-c', inTokyo, 'sh', ...command], {
    TZ: 'America/New_York',
  })
  expect((await run.end()).err).toMatch(/New_York.*Asia\/Tokyo/)
})

it('reports a hung command, also at the calls behind it', {
  tags: ['full'],
  timeout: 180_000,
}, async () => {
  const line = ['run', '-q', '--cron=* * * * * *', '-w0', 'a', '--', 'sleep', '600']
  const hung = sandbox.holdfast(line)
  await until(() => hung.err.includes('passed its next tick'), {
    what: 'the warning',
    timeoutMs: 120_000,
  })
  const text = new RegExp(`process ${hung.pid} .*unusually long.*--max-hold`)
  expect(await sandbox.holdfast(line).end()).toMatchObject(skipped(text))
})

it('reports a killed run even with -q, and names the flag that repeats it', async () => {
  const killed = cron('touch started; exec sleep 600', '--grace=0')
  await started()
  killed.kill('SIGKILL')
  await killed.end()
  // Outlasts the lock delay.
  await holdfast.mutex('backup').run(() => {})
  expect(await cron('true', '-q').end()).toMatchObject(
    skipped(/was interrupted.*use --retry-failed/, 1),
  )
})

it.each([
  [':/etc/localtime', undefined, false],
  ['CET-1CEST', undefined, true],
  ['CST', 'America/Chicago', true],
  [':PST', 'America/Los_Angeles', true],
  ['UTC', 'UTC', false],
  ['UTC0', 'UTC', false],
  ['link', 'Asia/Tokyo', false],
])('finds the zone for TZ=%s', async (value, zone, warns) => {
  mkdirSync(sandbox.file('zoneinfo/Asia'), { recursive: true })
  writeFileSync(sandbox.file('zoneinfo/Asia/Tokyo'), '')
  symlinkSync('zoneinfo/Asia/Tokyo', sandbox.file('link'))
  const print = ['-p', 'Intl.DateTimeFormat().resolvedOptions().timeZone']
  const timezone =
    zone ?? (await sandbox.run(process.execPath, print, { TZ: undefined }).end()).out.trim()
  const TZ = value === 'link' ? sandbox.file('link') : value
  const { code, out, err } = await call(['-c', 'echo $TZ'], { TZ }).end()
  expect({ code, out }).toEqual({ code: 0, out: `${TZ}\n` })
  expect(err.includes('TZ is not an IANA name')).toBe(warns)
  expect((await holdfast.job('backup'))?.schedule).toMatchObject({ timezone })
})

it.each([
  [127, ['--', 'PGPASSWORD=hunter2', 'pg_dump']],
  [127, ['--', 'URL=redis://:hunter2@host:6379', 'true']],
  [64, ['PGPASSWORD=hunter2', 'pg_dump']],
  [64, ['PGPASSWORD=hunter2', '--', 'pg_dump']],
])('refuses a leading assignment with %i, before it connects: %j', async (code, args) => {
  for (const command of ['run', 'elect']) {
    const result = await sandbox.runInProcess([command, 'x', ...args], { HOLDFAST_URL: 'none:' })
    expect(result).toMatchObject({ code, err: expect.stringContaining("-c 'NAME=value command'") })
    expect(result.err).not.toContain('hunter2')
  }
})

it('does not print an assignment in the place of the name, but accepts such a name', async () => {
  const result = await sandbox.runInProcess([
    'run',
    '--cron',
    CRON,
    'PGPASSWORD=hunter2',
    'pg_dump',
  ])
  expect(result).toMatchObject({ code: 64, err: expect.stringContaining("-c 'NAME=value ") })
  expect(result.err).not.toContain('hunter2')
  const labelled = await sandbox.runInProcess(['run', '--label', 'a=b', 'x', 'make', 'c=d'])
  expect(labelled.err).toContain('put -- before the command')
  expect((await sandbox.holdfast(['run', 'shard=1', '--', 'echo', 'ran']).end()).out).toBe('ran\n')
})

it('runs a program whose name looks like an assignment', async () => {
  mkdirSync(sandbox.file('v=1'))
  writeFileSync(sandbox.file('v=1/a=b'), '#!/bin/sh\necho ran', { mode: 0o755 })
  expect((await call(['--', 'v=1/a=b']).end()).out).toBe('ran\n')
  expect(await runs()).toMatchObject([{ label: 'a=b' }])
  const PATH = `${sandbox.file('v=1')}:${process.env['PATH']}`
  expect((await sandbox.holdfast(['run', 'x', '--', 'a=b'], { PATH }).end()).out).toBe('ran\n')
})

it.each([
  [1, ['-c', 'A=hunter2 false hunter2']],
  [1, ['--', 'env', 'A=hunter2', 'false', 'hunter2']],
  [127, ['--', 'pg_dump redis://host/hunter2']],
])('stores no argument or assignment of a command that exits with %i: %j', async (code, args) => {
  const held = sandbox.holdfast(['run', '--min-hold=1h', 'held', ...args])
  expect(await Promise.all([call(args).end(), held.end()])).toMatchObject([{ code }, { code }])
  const stored = [await holdfast.jobs(), await holdfast.inspect('held')]
  expect(stored[0]).toMatchObject([{ failed: true }])
  expect(JSON.stringify(stored)).not.toContain('hunter2')
})

it('does not print an assignment that 0.3.0 stored, or take it for another job', async () => {
  const options = { cron: CRON, timezone: 'Asia/Tokyo', label: 'hunter2' }
  const failing = runTick(holdfast, 'backup', options, () => {
    throw new Error('"DSN=host/hunter2" was not found.')
  })
  await expect(failing).rejects.toThrow('not found')
  expect(await cron('true').end()).toMatchObject(
    skipped(/\("DSN=…" was not found\).*--retry-failed/, 1),
  )
})

it('exits with 1 at a failed tick, and reruns it with --retry-failed', async () => {
  expect(await cron('exit 3').end()).toMatchObject({ code: 3, err: '' })
  expect(await cron('echo ran').end()).toMatchObject(
    skipped(/exit code 3.*--retry-failed.*-E 0/, 1),
  )
  expect(await cron('echo ran', '-E0').end()).toMatchObject(skipped(/exit code 3/))
  expect((await cron('echo $HOLDFAST_TICK', '--retry-failed').end()).out).toBe(`${TICK}\n`)
  expect(await cron('echo ran').end()).toMatchObject(skipped(/^$/))
  expect(await runs()).toMatchObject([
    { attempt: 2, outcome: 'succeeded' },
    { error: 'exit code 3', failure: { code: 'COMMAND_FAILED' } },
  ])
})

it.each([
  ['succeeded', 'true', skipped(/^$/)],
  ['failed too', 'exit 4', skipped(/exit code 3/, 1)],
])('follows a failed tick with an extra run that has %s', async (_, line, result) => {
  await cron('exit 3').end()
  await holdfast.runJob('backup', { timeoutMs: 0 })
  await cron(line).end()
  expect(await cron('echo ran').end()).toMatchObject(result)
})

it('advises no rerun of a tick whose function has returned', async () => {
  await storeHistory(holdfast, 'backup', {
    schedule: { cron: CRON, timezone: 'Asia/Tokyo' },
    cursor: due.getTime(),
    runs: [runOf(due.getTime(), { outcome: 'interrupted', returned: true })],
  })
  const result = await cron('echo ran').end()
  expect(result).toMatchObject(skipped(/interrupted.* but returned without an error/, 1))
  expect(result.err).not.toContain('--retry-failed')
})

it('exits with 1 if --retry-failed may not rerun the failed tick', async () => {
  await cron('exit 3').end()
  const late = await cron('echo ran', '--retry-failed', '--start-deadline=1m').end()
  expect(late).toMatchObject(skipped(/deadline/, 1))
  await holdfast.pauseJob('backup')
  expect(await cron('echo ran', '--retry-failed').end()).toMatchObject(skipped(/^$/, 1))
})

it('exits with 0 at a paused tick, although an earlier tick has failed', async () => {
  const line = ['run', '--cron=* * * * * *', 'backup', '-c', 'exit 3']
  await sandbox.holdfast(line).end()
  await holdfast.pauseJob('backup')
  const tick = Number((await runs())?.[0]?.tick)
  await until(() => Date.now() > tick + 1000, { what: 'the next tick' })
  expect(await sandbox.holdfast(line).end()).toMatchObject({ code: 0 })
})

it('warns of a held lock and of a late tick, even with -q', async () => {
  const lease = await holdfast.mutex('backup').acquire({ ttlMs: 120_000 })
  expect(await cron('echo ran', '-qw0').end()).toMatchObject(skipped(/holds the lock/))
  expect(JSON.parse((await cron('echo ran', '-qw0', '--json').end()).err)).toEqual({
    type: 'warning',
    lock: 'backup',
    message: expect.stringMatching(/^warning: lock "backup": the command was skipped/),
  })
  await lease.release()
  expect(await cron('echo ran', '-q', '--start-deadline=1m').end()).toMatchObject(
    skipped(/deadline/),
  )
  // The tick is older than the job.
  expect(await holdfast.jobs()).toMatchObject([{ overdue: false, skipped: [] }])
})

it("records a failure at the start of a pipeline with the guide's shell", async () => {
  const shell = excerpt(codeOf('crontab'), / backup (.*) '.*pg_dump/)
  expect((await call([...shell.split(' '), 'false | cat']).end()).code).toBe(1)
  expect(await runs()).toMatchObject([{ outcome: 'failed' }])
})

it('forwards a signal, and exits with the code of the command', async () => {
  const run = cron('touch started; exec sleep 600')
  await started()
  run.kill('SIGTERM')
  expect(await run.end()).toMatchObject({ code: 143, err: '' })
  expect(await runs()).toMatchObject([{ outcome: 'failed', error: 'exit code 143' }])
})

it('stops the command and exits with 79 if the lease is lost', async () => {
  const run = cron('touch started; exec sleep 600', '--ttl=9')
  await started()
  await holdfast.forceRelease('backup')
  expect(await run.end()).toMatchObject({ code: 79, err: expect.stringContaining('stopping') })
})

it('exits with the code of the first failure, although a later run succeeds', async () => {
  await cron('exit 1').end()
  await holdfast.runJob('backup', { retryFailed: true, timeoutMs: 0 })
  await holdfast.runJob('backup', { timeoutMs: 0 })
  const { code } = await cron('test -e failed || { touch failed; exit 3; }').end()
  const outcomes = (await runs())?.map(({ outcome }) => outcome)
  expect([code, outcomes]).toEqual([3, ['succeeded', 'failed', 'failed']])
})

it('lists, cancels and serves a request for one failed tick', async () => {
  await cron('exit 3').end()
  const request = (tick = TICK) => jobs('--retry-failed=backup', `--tick=${tick}`, '-y', '--wait=0')
  expect((await request('2021-01-01T00:00:00Z')).code).toBe(1)
  expect(await request()).toMatchObject({ code: 75, out: expect.stringContaining('trigger') })
  expect((await jobs('--runs')).out).toContain(`Pending: rerun of ${TICK}, requested`)
  expect((await sandbox.runInProcess(['status', '--grace=0'])).out).not.toContain('overdue')
  expect((await jobs('--cancel=backup', '-y')).code).toBe(0)
  expect((await jobs()).out).not.toContain('request')
  await request()
  expect(await cron('echo $HOLDFAST_TICK').end()).toMatchObject({ code: 0, out: `${TICK}\n` })
})

it.each([
  ['--cron must be a cron expression', 'run x --cron=nightly -- true'],
  ['this notation is not supported', 'run x --cron=@every -- true'],
  ['--timezone must be a time zone name', 'run x --cron=@daily --timezone=Mars -- true'],
  ['cannot be combined with --min-hold', 'run x --cron=@daily --min-hold=1d -- true'],
  ['--retry-failed needs --cron', 'run x --retry-failed -- true'],
  ['--timezone needs --cron', 'run x --timezone=UTC -- true'],
  ['--tick needs --retry-failed', `jobs --tick=${TICK}`],
  ['--tick must be', 'jobs --retry-failed=x --tick=2020-01-01T00:00:00 -y'],
])('exits with 64 and says "%s"', async (text, line) => {
  const err = expect.stringContaining(text)
  expect(await sandbox.runInProcess(line.split(' '))).toMatchObject({ code: 64, err })
})

it('reports a wait behind a crontab job only if the waiting command is not a job', async () => {
  const inDatabase = ['--', process.execPath, main, 'run', 'database', '--', 'cat']
  let waiting = 0
  const check = async (...args: string[]) => {
    sandbox.holdfast(['run', ...args, ...inDatabase], { TZ: 'Asia/Tokyo' })
    const hasJoined = async () => (await holdfast.inspect('database'))?.waiting === waiting
    await until(hasJoined, { what: 'the nested command' })
    waiting += 1
    return await sandbox.runInProcess(['status', '--check', '--long-wait=0'])
  }
  await check('--cron', CRON, 'backup')
  const quiet = { code: 0, out: expect.stringContaining('Waits behind running jobs') }
  expect(await check('--cron', CRON, 'reindex')).toMatchObject(quiet)
  const { code, out } = await check('plain')
  expect([code, out]).toEqual([1, expect.stringMatching(/Long wait\n +database: 2 waiters/)])
  expect(out).not.toContain('release')
})
