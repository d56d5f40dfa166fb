/** A hung `holdfast run` blocks its lock, and the later runs skip, so no call ever waits. */
import { beforeEach, expect, it, vi } from 'vitest'
import { startMongodb } from '../support/servers/mongodb.ts'
import { startMysql } from '../support/servers/mysql.ts'
import { startPostgres } from '../support/servers/postgres.ts'
import { startServer } from '../support/servers/servers.ts'
import { CliSandbox, until } from './support.ts'

vi.setConfig({ testTimeout: 240_000 })

/** A slow machine must not trigger a timeout. */
const SETTINGS = ['--command-timeout=20s', '--request-timeout=60s']

let sandbox: CliSandbox
beforeEach(() => {
  sandbox = new CliSandbox()
  return () => sandbox.dispose()
})

async function expectRepair(url: string): Promise<void> {
  sandbox.url = url
  const run = (command: string) =>
    sandbox.holdfast(['run', '-n', 'backup', ...SETTINGS, '-c', command])
  const check = (...flags: string[]) =>
    sandbox.runInProcess(['status', '--check', ...SETTINGS, ...flags])
  const hung = sandbox.holdfast(['run', '--ttl=12', 'backup', ...SETTINGS, '-c', 'echo up; read _'])
  await until(() => hung.out.includes('up'), { what: 'the command to start' })
  expect(await run('echo ran').end()).toMatchObject({ code: 1, out: '' })

  await until(async () => (await check('--long-hold=1s')).code === 1, {
    what: 'the check to fail',
    everyMs: 200,
  })
  expect(await check()).toMatchObject({ code: 0 })
  expect(await check('--long-hold=1s,back=off')).toMatchObject({ code: 0 })
  const { out } = await check('--long-hold=1s')
  expect(out).toMatch(new RegExp(`Long hold\\s+backup, held for .*\\b${hung.pid}\\b`))

  const command = /(?<=^ {6}holdfast )release .*/m.exec(out)![0].split(' ')
  expect(await sandbox.runInProcess([...command, '--yes'])).toMatchObject({ code: 0 })
  expect(await hung.end()).toMatchObject({ code: 79 })
  expect(await run('echo ran').end()).toMatchObject({ code: 0, out: 'ran\n' })
  expect(await check('--long-hold=1s')).toMatchObject({ code: 0 })
}

it('repairs a hung run on SQLite', () => expectRepair(`sqlite:${sandbox.file('locks.db')}`))

it('repairs a hung run on Redis', { tags: ['redis', 'full'] }, async () => {
  await using server = await startServer()
  await expectRepair(server.url)
})

it('repairs a hung run on PostgreSQL', { tags: ['postgresql', 'full'] }, async () => {
  await using server = await startPostgres()
  await expectRepair(server.url)
})

it('repairs a hung run on MySQL', { tags: ['mysql', 'full'] }, async () => {
  await using server = await startMysql()
  await expectRepair(server.url)
})

it('repairs a hung run on MongoDB', { tags: ['mongodb', 'full'] }, async () => {
  await using server = await startMongodb()
  await expectRepair(server.url)
})

it('repairs a hung run on a quorum', { tags: ['redis', 'full'] }, async () => {
  await using a = await startServer()
  await using b = await startServer()
  await using c = await startServer()
  await expectRepair(`quorum:${a.url},${b.url},${c.url}?nodeTimeoutMs=20000`)
})
