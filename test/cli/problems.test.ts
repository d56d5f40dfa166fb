import { setTimeout as sleep } from 'node:timers/promises'
import { connect, type Holdfast } from 'holdfast'
import { runTick } from 'holdfast/schedule'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { watch } from '../support/simulation/rig.ts'
import { CliSandbox, until } from './support.ts'

let sandbox: CliSandbox
let holdfast: Holdfast

beforeEach(async () => {
  sandbox = new CliSandbox()
  sandbox.url = `sqlite:${sandbox.state}/locks.db`
  holdfast = await connect(sandbox.url, { ttlMs: 120_000 })
})
afterEach(async () => {
  await holdfast.close()
  sandbox.dispose()
})

const queued = (name: string) =>
  until(async () => (await holdfast.inspect(name))?.waiting === 1, { what: 'a waiter' })

it('reports a stuck mutex beside healthy elections, and fails only with --check', async () => {
  for (const name of ['scheduler', 'outbox', 'indexer']) {
    await holdfast.election(name).campaign()
    watch(holdfast.election(name).campaign())
    await queued(name)
  }
  const check = (...flags: string[]) => sandbox.runInProcess(['status', '--check', ...flags])
  expect(await check('--long-wait=0')).toMatchObject({
    code: 0,
    out: expect.stringContaining('none found'),
  })

  await holdfast.mutex('checkout').acquire()
  watch(holdfast.mutex('checkout').acquire())
  await queued('checkout')
  const short = await check('--long-wait=1H\r')
  expect(short.code).toBe(0)
  expect(short.out).toMatch(/Short waits\n +checkout: 1 waiter/)
  const { code, out } = await sandbox.runInProcess(['status', '--long-wait=0'])
  expect(code).toBe(0)
  expect(out).toMatch(/Long wait\n +checkout: 1 waiter.*\n +root blocker: checkout/)
  expect(out).not.toContain('scheduler')

  const json = await check('--long-wait=0', '--json')
  expect(json.code).toBe(1)
  expect(JSON.parse(json.out)).toMatchObject({
    problems: [{ type: 'long-wait', title: 'Long wait', names: ['checkout'] }],
    longestWaits: { length: 4 },
  })
})

it('reports a moving queue without a root blocker or a forced release', async () => {
  let isBusy = true
  const work = async () => isBusy && (await sleep(50))
  const calls = Array.from({ length: 200 }, () => holdfast.mutex('stock').run(work))
  const check = async () => {
    const result = await sandbox.runInProcess(['status', '--check', '--long-wait=0'])
    return result.out.includes('Moving queue') && result
  }
  const { code, out } = await until(check, { what: 'a moving queue' })
  expect(code).toBe(1)
  expect(out).toContain('the queue of stock is moving')
  expect(out).not.toMatch(/root blocker|release/)
  isBusy = false
  await Promise.all(calls)
})

it('redacts job errors everywhere, and labels except in JSON', async () => {
  const url = 'https://api.example.com/users?email=a@b.example'
  const message = `${url} password=hunter2 -phunter2 api_key=hunter2`
  const cron = '0 0 1 7 *'
  await runTick(holdfast, 'export', { cron }, () => {
    throw new Error(message)
  }).catch(() => {})
  await holdfast.mutex('held').acquire({ label: 'token=hunter2' })
  for (const command of ['status', 'jobs', 'jobs --runs', 'list', 'show held']) {
    const { out } = await sandbox.runInProcess(command.split(' '))
    expect(out).toContain(/^(list|show)/.test(command) ? 'token=…' : url)
    expect(out).not.toContain('hunter2')
    const json = (await sandbox.runInProcess([...command.split(' '), '--json'])).out
    if (!command.startsWith('jobs')) expect(json).toContain('"label":"token=hunter2"')
    expect(json.replace('"label":"token=hunter2"', '')).not.toContain('hunter2')
  }
  await holdfast.election('leader').campaign({ note: 'ssh://deploy@w1' })
  expect((await sandbox.runInProcess(['show', 'leader', '--json'])).out).toContain(
    '"note":"ssh://deploy@w1"',
  )
  const { err } = await sandbox
    .holdfast(['run', '--cron', cron, '--timezone=UTC', 'export', '-c', 'true'])
    .end()
  expect(err).toContain('password=… -p… api_key=…')
  const cycle = holdfast.mutex('cycle', { label: 'token=hunter2' })
  watch(cycle.run(() => cycle.acquire()))
  await queued('cycle')
  expect((await sandbox.runInProcess(['doctor', '--json'])).out).toMatch(/deadlock: .*token=…/)
})
