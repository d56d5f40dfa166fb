// @module-tag redis
// @module-tag linux

import { connect } from 'holdfast'
import { runTick } from 'holdfast/schedule'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { Sections } from '../../src/cli/common/reports/problem-format.ts'
import { RESERVED_TOKENS } from '../../src/core/handover/rules.ts'
import { type History, readHistory, writeHistory } from '../../src/core/jobs/history.ts'
import { shellQuote } from '../../src/core/util/shell.ts'
import { runOf } from '../support/jobs/job-history.ts'
import { storeHistory } from '../support/jobs/jobs.ts'
import { HUNG_JOB, STUCK_LOCK, seedIncident, UPSTREAM_ERROR } from '../support/jobs/on-call.ts'
import { writeJobHistory } from '../support/jobs/write-history.ts'
import { startServer } from '../support/servers/servers.ts'
import { CliSandbox, main, until } from './support.ts'

vi.setConfig({ testTimeout: 900_000 })

/** The last tick was 12 hours ago, so none passes during a test. */
const DISTANT = {
  cron: `0 ${(new Date().getUTCHours() + 12) % 24} * * *`,
  timezone: 'UTC',
  startDeadlineMs: 86_400_000,
}

let sandbox: CliSandbox
beforeEach(() => {
  sandbox = new CliSandbox()
})
afterEach(() => sandbox.dispose())

/** A terminal with 100 columns, in which `holdfast` is the built CLI. */
const terminal = (line: string) =>
  sandbox.terminal(`stty cols 100; holdfast() { "${process.execPath}" "${main}" "$@"; }; ${line}`, {
    NO_COLOR: '1',
  })

const commandsIn = (out: string): string[] => out.match(/(?<=^ +)holdfast .*/gm) ?? []

/** Pastes a command and confirms it. Resolves to its output. */
async function follow(command: string, codes = [0]): Promise<string> {
  const run = terminal(command)
  await until(() => run.out.includes('[y/N]') || run.child.exitCode !== null, {
    what: command,
    timeoutMs: 240_000,
  })
  run.type('y\n')
  const { code, out } = await run.end()
  expect(codes, out).toContain(code)
  return out.replace(/\s+/g, ' ')
}

it('shows three causes among 2,000 jobs and 20,000 locks, and its commands repair them', {
  tags: ['full'],
}, async () => {
  await using server = await startServer()
  sandbox.url = `${server.url}?connectTimeoutMs=60000&requestTimeoutMs=60000`
  const settings = { namespace: 'shop', ttlMs: 60_000, requestTimeoutMs: 60_000 }
  await using holdfast = await connect(server.url, settings)
  await using incident = await seedIncident(holdfast)
  const flags = ['--namespace', 'shop']

  const status = `holdfast status ${flags.join(' ')} --long-wait 0`
  const screen = (await terminal(status).end()).out.replaceAll('\r', '')
  const lines = screen.trimEnd().split('\n')
  expect(lines.length).toBeLessThanOrEqual(40)
  // A command is not wrapped, so that it can be copied.
  expect(lines.filter((line) => line.length > 100 && commandsIn(line).length === 0)).toEqual([])
  const text = screen.replace(/\s+/g, ' ')
  expect(text).toContain('Problems 327, with 3 causes')
  expect(text).toMatch(new RegExp(`${STUCK_LOCK}: 39 waiters.* root blocker: ${STUCK_LOCK}, held`))
  // The seeded ticks are on the hour, and the next hour may have begun since.
  const record = '3 failures, the first 2 d 1[23] h ago; last success 3 d 1'
  expect(text).toMatch(new RegExp(`${UPSTREAM_ERROR} ${record}`))
  expect(text).toMatch(new RegExp(`${HUNG_JOB}: overdue by 1[23] h.* running for 1 d`))
  const commands = commandsIn(screen)
  expect(commands).toHaveLength(3)

  incident.fixUpstream()
  const outputs = []
  for (const command of commands) outputs.push(await follow(command))
  expect(outputs.filter((out) => out.includes('may overlap with the next'))).toHaveLength(2)
  expect(outputs.join()).toContain('286 jobs')

  // The stopped run did not finish its work, so it has advice of its own.
  const jobs = (...args: string[]) => sandbox.runInProcess(['jobs', ...flags, ...args])
  const { out } = await jobs('--exact', HUNG_JOB)
  // Its overdue tick starts once the run notices the loss, and may succeed before the rerun.
  for (const command of commandsIn(out)) {
    expect(await follow(`${command} --wait 2m`, [0, 1])).toMatch(
      /has started|starts once it is released|Nothing was changed/,
    )
  }
  await until(async () => (await jobs('--problems')).code === 0, {
    what: 'the reruns',
    everyMs: 3000,
    timeoutMs: 240_000,
  })
  expect((await holdfast.status({ prefix: 'order:' })).locks).toEqual([])
})

it('says that a run has returned before it confirms a rerun', async () => {
  sandbox.url = `sqlite:${sandbox.file('locks.db')}`
  await using holdfast = await connect(sandbox.url)
  const run = runOf(Date.now() - 60_000, { outcome: 'interrupted', returned: true })
  await storeHistory(holdfast, 'job', { runs: [run] })
  expect(await follow('holdfast jobs --retry-failed job --wait 0', [0, 75])).toMatch(
    /returned without an error.*\[y\/N\]/,
  )
})

it('prints commands in which names stay text, and that reach the same store', async () => {
  const url = `sqlite:${sandbox.file('other store.db')}`
  await using holdfast = await connect(url, { ttlMs: 600_000 })
  const name = "-it's $(touch made) `a`\n\u001b!é"
  await holdfast.mutex(name).acquire()
  await using other = await connect(url, { ttlMs: 600_000 })
  const next = other.mutex(name).acquire()
  await until(async () => (await holdfast.inspect(name))?.waiting === 1, { what: 'the waiter' })
  const { out } = await sandbox.runInProcess(['status', '--url', url, '--long-wait', '0'])
  expect(await follow(commandsIn(out)[0] as string)).toContain('force-released')
  await next
  expect(sandbox.has('made')).toBe(false)
})

it('prints no command that could reach another lock or store', async () => {
  // A shell drops a NUL character.
  const { out } = await sandbox.run('bash', ['-c', `printf %s ${shellQuote('a\0b')}`]).end()
  expect(out).toBe('a␀b')
  for (const url of ['redis://:hunter2@cache', 'postgres://db/app?password=hunter2']) {
    const sections = new Sections({} as never, { options: { url }, positionals: [] } as never)
    expect(sections.command({ name: 'release', options: [['force']], argument: 'a' })).toBe(
      'holdfast release --url SAME_URL --force a',
    )
  }
  const args = ['release', '--url', 'SAME_URL', '--force', 'a', '--yes']
  expect((await sandbox.runInProcess(args)).code).toBe(64)
})

it('reruns only the jobs that it has shown with the same error', async () => {
  sandbox.url = `sqlite:${sandbox.state}/locks.db`
  await using holdfast = await connect(sandbox.url, { ttlMs: 600_000 })
  const fail = () => Promise.reject(new Error('down'))
  for (const name of ['-eu:a', '-eu:b', 'us:a']) {
    await expect(runTick(holdfast, name, DISTANT, fail)).rejects.toThrow('down')
  }
  const { out } = await sandbox.runInProcess(['status', '--', '-eu:'])
  expect(await follow(commandsIn(out)[0] as string)).toMatch(/2 jobs .* -eu:a, -eu:b\./)
  expect((await holdfast.jobs()).map(({ requested }) => requested.length)).toEqual([1, 1, 0])

  for (const name of ['once:a', 'once:b']) {
    await writeJobHistory(holdfast, name, {
      oncePerMs: 3_600_000,
      runs: [{ thrown: new Error('down') }],
    })
  }
  const args = ['jobs', '--retry-failed', 'once:a', '--same-error', '--yes']
  expect(await sandbox.runInProcess(args)).toMatchObject({
    code: 1,
    out: expect.stringContaining('has no controls'),
  })
})

it('lists an unusually long run, which is not a problem yet', async () => {
  sandbox.url = `sqlite:${sandbox.state}/locks.db`
  await using holdfast = await connect(sandbox.url, { ttlMs: 600_000 })
  const { runtime } = holdfast
  const result = await runTick(holdfast, 'backup', DISTANT, async ({ lease }) => {
    const history = (await readHistory(runtime, 'backup')).history as History
    const runs = history.runs.map((run) => ({ ...run, startedAt: run.startedAt - 3_601_000 }))
    await writeHistory(runtime, lease, { ...history, runs }, Date.now())
    for (const args of [['status', '--check'], ['jobs']]) {
      const { code, out } = await sandbox.runInProcess(args)
      expect(out).toMatch(/Unusually long runs\n {2}backup: running for 1 h/)
      expect([code, commandsIn(out)]).toEqual([
        0,
        [`holdfast release --force --fence ${lease.fence} backup`],
      ])
    }
  })
  expect(result.ran).toBe(true)
})

it('releases a lease that was handed over by its own fencing token', async () => {
  sandbox.url = `sqlite:${sandbox.state}/locks.db`
  await using holdfast = await connect(sandbox.url, { ttlMs: 600_000 })
  const { fence, keepAlive } = await holdfast.mutex('stock').acquire()
  // As a turn does for the calls that may follow.
  await holdfast.runtime.engine.renew([{ ...keepAlive.entry, fence: fence + RESERVED_TOKENS }])
  const release = async (token: number) =>
    (await sandbox.runInProcess(['release', 'stock', '--force', '--yes', '--fence', `${token}`]))
      .code
  expect([await release(fence - 1), await release(fence)]).toEqual([1, 0])
  expect(await holdfast.inspect('stock')).toBeNull()
})

it('lists problems first, alone, or one job by its whole name', async () => {
  sandbox.url = `sqlite:${sandbox.state}/locks.db`
  await using holdfast = await connect(sandbox.url, { ttlMs: 600_000 })
  const run = (name: string, job: () => unknown) => runTick(holdfast, name, DISTANT, job)
  await run('tenant-1', () => {})
  for (const name of ['tenant-10', 'tenant-11']) {
    await expect(run(name, () => new URL('down'))).rejects.toThrow('Invalid URL')
  }
  const jobs = (...args: string[]) => sandbox.runInProcess(['jobs', ...args])
  const { out } = await jobs()
  expect(out.match(/Invalid URL/g)).toHaveLength(1)
  expect(out.match(/^tenant-\d+/gm)).toEqual(['tenant-10', 'tenant-11', 'tenant-1'])
  expect(await jobs('--problems', '--names')).toMatchObject({
    code: 1,
    out: 'tenant-10\ntenant-11\n',
  })
  expect(await jobs('--exact', 'tenant-1', '--names')).toMatchObject({ code: 0, out: 'tenant-1\n' })
  expect(await jobs('--exact', 'tenant')).toMatchObject({ code: 1, out: '' })
  expect((await jobs('--runs')).out).toMatch(/frames? of Node.js and Holdfast/)
  for (const args of [['--exact'], ['--same-error'], ['--pause', 'a', '--same-error']]) {
    expect((await jobs(...args)).code).toBe(64)
  }
  const mistyped = await terminal('holdfast jobs --pause tenant').end()
  expect(mistyped.out).toMatch(/^holdfast jobs: no job is named "tenant"/m)
})

it('says how to start the requested run of a job that has a trigger', async () => {
  sandbox.url = `sqlite:${sandbox.state}/locks.db`
  await using holdfast = await connect(sandbox.url, { ttlMs: 600_000 })
  await runTick(holdfast, 'backup', DISTANT, () => {})
  expect(
    await sandbox.runInProcess(['jobs', '--run-now', 'backup', '--yes', '--wait=0']),
  ).toMatchObject({
    code: 75,
    out: expect.stringContaining('running its crontab line by hand'),
  })
})
