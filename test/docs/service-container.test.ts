// @module-tag redis
// @module-tag posix
/** "Tests on a Redis server": each set-up lets a suite lock at once on a new service container. */
import { connect } from 'holdfast'
import { Redlock } from 'holdfast/redlock'
import { Redis } from 'ioredis'
import { expect, it, onTestFinished } from 'vitest'
import { CliSandbox } from '../cli/support.ts'
import { codeOf, edit } from '../support/docs/blocks.mjs'
import { excerpt } from '../support/docs/prose.ts'
import { type RunningServer, startServer } from '../support/servers/servers.ts'

const PRINTED_URL = 'redis://redis:6379'
/** The longest pause, so that it does not end by itself on a slow machine. */
const TTL_MS = 60_000
const TIMEOUTS = { requestTimeoutMs: 60_000, commandTimeoutMs: 30_000 }

/** The resolver expands this to the server's 127.0.0.1, but Holdfast takes it for another host. */
const remoteUrlOf = ({ port }: RunningServer): string => `redis://127.1:${port}`

async function isGranted(url: string, prefix?: string): Promise<boolean> {
  await using holdfast = await connect(url, { ...TIMEOUTS, prefix })
  const options = { ttlMs: TTL_MS, timeoutMs: 0 }
  return (await holdfast.mutex('import').tryRun(() => {}, options)).ran
}

/** The layer would wait out a pause, which takes longer than the test may. */
async function lockWithRedlock(url: string): Promise<void> {
  const client = new Redis(url)
  const redlock = new Redlock([client], { retryCount: 0 })
  try {
    await redlock.using(['import'], TTL_MS, async () => {})
  } finally {
    await redlock.quit()
  }
}

it('pauses a new server only on another host', async () => {
  await using local = await startServer()
  await using remote = await startServer()
  expect(await isGranted(local.url)).toBe(true)
  expect(await isGranted(remoteUrlOf(remote))).toBe(false)
})

it('grants at once after the flush', { timeout: 45_000 }, async () => {
  await using server = await startServer()
  await server.call(excerpt(codeOf('flushTestRedis'), /^redis-cli -u \S+ (\w+)$/m))
  expect(await isGranted(remoteUrlOf(server))).toBe(true)
  await lockWithRedlock(remoteUrlOf(server))
})

it('grants at once, and keeps the data, after endRecovery', async () => {
  await using server = await startServer()
  await server.call('set', 'fixture', 'kept')
  await using setUp = await connect(remoteUrlOf(server), TIMEOUTS)
  expect(await setUp.endRecovery()).toBe(true)
  expect(await isGranted(remoteUrlOf(server))).toBe(true)
  expect(await server.cli('get', 'fixture')).toBe('kept')
})

it('lets a compatibility layer lock at once after the command', { timeout: 45_000 }, async () => {
  await using server = await startServer()
  const url = remoteUrlOf(server)
  expect(await isGranted(url, '')).toBe(false)
  const sandbox = new CliSandbox()
  onTestFinished(() => sandbox.dispose())
  const command = edit(codeOf('endLayerPause'), { 'holdfast ': '', [PRINTED_URL]: url })
  const args = command.trimEnd().replaceAll("'", '').split(' ')
  expect(await sandbox.runInProcess(args)).toMatchObject({ code: 0 })
  expect(await isGranted(url, '')).toBe(true)
  await lockWithRedlock(url)
})
