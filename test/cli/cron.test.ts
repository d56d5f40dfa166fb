import { connect, type Holdfast } from 'holdfast'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { CliSandbox, type Run, until } from './support.ts'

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

// No tick passes during a test: the next one is in 2999.
const CRON = '0 0 9 1 1 * 2020,2999'
const TICK = '2020-01-01T00:00:00Z'
const cron = (line: string, ...flags: string[]): Run =>
  sandbox.holdfast(['run', '--cron', CRON, ...flags, 'backup', '--', 'sh', '-c', line], {
    TZ: 'Asia/Tokyo',
  })
const jobs = (...args: string[]) => sandbox.runInProcess(['jobs', ...args])
const runs = async () => (await holdfast.jobs())[0]?.runs
const started = () => until(() => sandbox.has('started'), { what: 'the command to start' })
const skipped = (pattern: RegExp) => ({ code: 0, out: '', err: expect.stringMatching(pattern) })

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
  const earlier = await cron('echo ran', '--timezone=Pacific/Auckland').end()
  expect(earlier).toMatchObject(skipped(/another schedule .*Asia\/Tokyo/))
})

it('warns of a failed tick, and reruns it with --retry-failed', async () => {
  expect(await cron('exit 3').end()).toMatchObject({ code: 3, err: '' })
  expect(await cron('echo ran').end()).toMatchObject(skipped(/exit code 3.*--retry-failed/))
  expect((await cron('echo $HOLDFAST_TICK', '--retry-failed').end()).out).toBe(`${TICK}\n`)
  expect(await runs()).toMatchObject([
    { attempt: 2, outcome: 'succeeded' },
    { error: 'exit code 3' },
  ])
})

it('warns of a held lock and of a late tick', async () => {
  const lease = await holdfast.mutex('backup').acquire({ ttlMs: 120_000 })
  expect(await cron('echo ran', '-w0').end()).toMatchObject(skipped(/holds the lock/))
  await lease.release()
  expect(await cron('echo ran', '--start-deadline=1h').end()).toMatchObject(skipped(/deadline/))
  expect((await jobs('--runs')).out).toContain('skipped: late')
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

it('lists, cancels and serves a request for one failed tick', async () => {
  await cron('exit 3').end()
  const request = (tick = TICK) => jobs('--retry-failed=backup', `--tick=${tick}`, '-y', '--wait=0')
  expect((await request('2021-01-01T00:00:00Z')).code).toBe(1)
  expect(await request()).toMatchObject({ code: 75, out: expect.stringContaining('trigger') })
  expect((await jobs('--runs')).out).toMatch(/Pending: rerun of 2020-01-01T00:00:00Z, requested/)
  await until(
    async () =>
      /overdue by .*request/.test((await sandbox.runInProcess(['status', '--grace=0'])).out),
    { what: 'the request to be overdue' },
  )
  expect((await jobs('--cancel=backup', '-y')).code).toBe(0)
  expect((await jobs()).out).not.toContain('request')
  await request()
  expect(await cron('echo $HOLDFAST_TICK').end()).toMatchObject({ code: 0, out: `${TICK}\n` })
})

it.each([
  ['--cron must be a cron expression', 'run x --cron=nightly -- true'],
  ['--timezone must be an IANA name', 'run x --cron=@daily --timezone=Mars -- true'],
  ['cannot be combined with --once-per', 'run x --cron=@daily --once-per=1d -- true'],
  ['--timezone needs --cron', 'run x --timezone=UTC -- true'],
  ['--tick needs --retry-failed', `jobs --tick=${TICK}`],
  ['--tick must be', 'jobs --retry-failed=x --tick=2020-01-01T00:00:00 -y'],
])('exits with 64 and says "%s"', async (text, line) => {
  const err = expect.stringContaining(text)
  expect(await sandbox.runInProcess(line.split(' '))).toMatchObject({ code: 64, err })
})
