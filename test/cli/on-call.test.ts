// @module-tag redis
// @module-tag linux

import { connect, oncePer } from 'holdfast'
import { runTick } from 'holdfast/schedule'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { HUNG_JOB, STUCK_LOCK, seedIncident, UPSTREAM_ERROR } from '../support/on-call.ts'
import { startServer } from '../support/servers.ts'
import { CliSandbox, main, until } from './support.ts'

vi.setConfig({ testTimeout: 900_000 })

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
async function follow(command: string): Promise<string> {
  const run = terminal(command)
  await until(() => run.out.includes('[y/N]') || run.child.exitCode !== null, {
    what: command,
    timeoutMs: 240_000,
  })
  run.type('y\n')
  const { code, out } = await run.end()
  expect(code, out).toBe(0)
  return out.replace(/\s+/g, ' ')
}

it('shows three causes among 2,000 jobs and 20,000 locks, and its commands repair them', async () => {
  await using server = await startServer()
  sandbox.url = server.url
  const settings = { namespace: 'shop', ttlMs: 60_000, requestTimeoutMs: 60_000 }
  await using holdfast = await connect(server.url, settings)
  await using incident = await seedIncident(holdfast)
  const flags = ['--namespace', 'shop']

  const status = `holdfast status ${flags.join(' ')} --long-wait 0 --request-timeout 1m`
  const screen = (await terminal(status).end()).out.replaceAll('\r', '')
  const lines = screen.trimEnd().split('\n')
  expect(lines.length).toBeLessThanOrEqual(40)
  expect(lines.filter((line) => line.length > 100)).toEqual([])
  const text = screen.replace(/\s+/g, ' ')
  expect(text).toContain('Problems 327, with 3 causes')
  expect(text).toMatch(new RegExp(`${STUCK_LOCK}: 39 waiters.* root blocker: ${STUCK_LOCK}, held`))
  expect(text).toMatch(`${UPSTREAM_ERROR} 3 failures, the first 2 d 12 h ago; last success 3 d 1`)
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
  for (const command of commandsIn(out)) await follow(`${command} --wait 2m`)
  await until(async () => (await jobs('--problems')).code === 0, {
    what: 'the reruns',
    everyMs: 3000,
    timeoutMs: 240_000,
  })
  expect((await holdfast.status({ prefix: 'order:' })).locks).toEqual([])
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

it('lists problems first, alone, or one job by its whole name', async () => {
  sandbox.url = `sqlite:${sandbox.state}/locks.db`
  await using holdfast = await connect(sandbox.url, { ttlMs: 600_000 })
  const run = (name: string, job: () => unknown) => oncePer(holdfast.mutex(name), 3_600_000, job)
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
  await runTick(holdfast, 'backup', { cron: '* * * * *' }, () => {})
  expect(await sandbox.runInProcess(['jobs', '--run-now', 'backup', '--yes'])).toMatchObject({
    code: 75,
    out: expect.stringContaining('running its crontab line by hand'),
  })
})
