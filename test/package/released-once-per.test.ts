// @module-tag releases
/** 0.12.0 is the last version with `oncePer` and `--once-per`. Its jobs move to their replacements. */
import { join } from 'node:path'
import type * as Core from 'holdfast'
import { connect } from 'holdfast'
import { runTick } from 'holdfast/schedule'
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest'
import { CliSandbox, main, until } from '../cli/support.ts'
import { loadRelease, releasePackage } from '../support/package/release.ts'
import { startPostgres } from '../support/servers/postgres.ts'
import { startServer } from '../support/servers/servers.ts'
import type { WithOncePer } from './released/once-per.ts'

const DAY_MS = 86_400_000
/** A daily tick of two minutes ago. No other passes during a test. */
const due = new Date(Date.now() - 120_000)
const TIMING = { cron: `${due.getUTCMinutes()} ${due.getUTCHours()} * * *`, timezone: 'UTC' }

let old: typeof Core & WithOncePer
let oldMain: string
beforeAll(async () => {
  old = await loadRelease('0.12.0', ['index.ts'])
  oldMain = join(await releasePackage('0.12.0'), 'dist/cli/main.js')
}, 300_000)

function declareTests(start: () => Promise<{ url: string } & AsyncDisposable>): void {
  let server: Awaited<ReturnType<typeof start>>
  beforeAll(async () => {
    server = await start()
  }, 120_000)
  afterAll(() => server[Symbol.asyncDispose]())

  async function setUp() {
    const sandbox = new CliSandbox()
    sandbox.url = server.url
    const [before, holdfast] = [await old.connect(server.url), await connect(server.url)]
    onTestFinished(async () => {
      await Promise.all([before.close(), holdfast.close()])
      sandbox.dispose()
    })
    const run = (program: string, ...args: string[]) =>
      sandbox.run(process.execPath, [program, 'run', ...args, '--', 'echo', 'ran']).end()
    return { sandbox, before, holdfast, run }
  }

  it('shows a forgotten crontab line in jobs, and as overdue in status', async () => {
    const { sandbox, before, holdfast, run } = await setUp()
    const line = ['--once-per', '1s', 'forgotten']
    expect(await run(oldMain, ...line)).toMatchObject({ code: 0, out: 'ran\n' })
    const stored = await before.job('forgotten')
    expect(await run(main, ...line)).toMatchObject({
      code: 64,
      out: '',
      err: expect.stringContaining("holdfast run --cron '<expression>' forgotten -- echo …\n"),
    })
    const { schedule, runs, lastSuccess, nextTick } = stored as Core.JobReport
    expect(await holdfast.job('forgotten')).toMatchObject({ schedule, runs, lastSuccess, nextTick })

    const check = async () => {
      const result = await sandbox.runInProcess(['status', 'forgotten', '--check', '--grace=0'])
      return result.code === 1 && result.out
    }
    expect(await until(check, { what: 'a problem' })).toMatch(/overdue[^]*forgotten/i)
    const { out } = await sandbox.runInProcess(['jobs', 'forgotten'])
    expect(out).toMatch(new RegExp(`^forgotten .* ${runs[0]?.host} .* once per 1 s`, 'm'))
  })

  it('runs a tick once beside --once-per, in either order', async () => {
    const { holdfast, run } = await setUp()
    const byPeriod = (name: string) => run(oldMain, '--once-per=1d', name)
    const byCron = (name: string) => run(main, '--cron', TIMING.cron, '--timezone=UTC', name)
    const ran = { code: 0, out: 'ran\n', err: '' }
    const skipped = { ...ran, out: '' }
    expect([await byPeriod('old-first'), await byCron('old-first')]).toMatchObject([ran, skipped])
    expect([await byCron('new-first'), await byPeriod('new-first')]).toMatchObject([ran, skipped])
    // The history also prevents a repeat once the minimum hold has ended.
    await holdfast.forceRelease('old-first')
    expect(await byCron('old-first')).toMatchObject(skipped)
  })

  it('repeats a run that failed under --once-per, after a forced release', async () => {
    const { sandbox, run } = await setUp()
    const failing = [oldMain, 'run', '--once-per=1d', '--retry-failed', 'failed', '--', 'false']
    expect(await sandbox.run(process.execPath, failing).end()).toMatchObject({ code: 1 })
    const timing = ['--cron', TIMING.cron, '--timezone=UTC']
    const retry = (...args: string[]) =>
      run(main, ...timing, '--retry-failed', '--label=false', ...args, 'failed')
    expect(await retry('--wait=2s')).toMatchObject({
      code: 1,
      out: '',
      err: expect.stringContaining('It could not be run again. Check the lock with holdfast show.'),
    })
    expect(await sandbox.runInProcess(['release', 'failed', '-fy'])).toMatchObject({ code: 0 })
    expect(await retry()).toMatchObject({ code: 0, out: 'ran\n' })
  })

  it('runs a tick once beside oncePer, in either order', async () => {
    const { before, holdfast } = await setUp()
    const job = vi.fn()
    const byPeriod = (name: string) => old.oncePer(before.mutex(name), DAY_MS, job)
    const byTick = (name: string) => runTick(holdfast, name, TIMING, job)
    expect([await byPeriod('a'), await byTick('a')]).toMatchObject([
      { ran: true },
      { ran: false, reason: 'already-ran' },
    ])
    expect([await byTick('b'), await byPeriod('b')]).toMatchObject([{ ran: true }, { ran: false }])
    await holdfast.forceRelease('a')
    expect(await byTick('a')).toMatchObject({ ran: false, reason: 'already-ran' })
    await Promise.all([byPeriod('c'), byTick('c')])
    await Promise.all([byTick('d'), byPeriod('d')])
    expect(job).toHaveBeenCalledTimes(4)
  })
}

describe('on Redis', { tags: ['redis'], timeout: 120_000 }, () => declareTests(() => startServer()))

describe('on PostgreSQL', { tags: ['postgresql'], timeout: 120_000 }, () =>
  declareTests(() => startPostgres()),
)
