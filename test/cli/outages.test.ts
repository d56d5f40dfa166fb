// @module-tag redis
import { setTimeout as wait } from 'node:timers/promises'
import { withTimeWindows } from 'holdfast/testing'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { endFirstPause } from '../engines/redis/recovery/support.ts'
import { type RunningServer, startReplica, startServer } from '../support/servers/servers.ts'
import { CliSandbox, type Run, until } from './support.ts'

let server: RunningServer
let sandbox: CliSandbox

beforeAll(async () => {
  server = await startServer({ args: ['--appendonly', 'yes', '--appendfsync', 'always'] })
})
afterAll(async () => {
  await server?.stop()
})
beforeEach(() => {
  sandbox = new CliSandbox()
  sandbox.url = server.url
})
afterEach(() => sandbox.dispose())

/**
 * Longer than a library waiter tolerates an outage: the TTL of its queue entry (three seconds here)
 * plus the request timeout (five).
 */
const OUTAGE_MS = 10_000

describe('a temporary server outage', () => {
  it('does not end run --wait, run --cron or elect --again', async () => {
    await server.call('set', 'holdfast:x', 'mine', 'px', 3_600_000)
    const line = 'echo $$ >> led; exec sleep 60'
    const elect = ['elect', '--again', '--ttl', '3', 'primary', '-c', line]
    const candidates = [sandbox.holdfast(elect), sandbox.holdfast(elect)]
    const waiter = sandbox.holdfast(['run', '-w', '5m', '--ttl', '3', 'x', '--', 'echo', 'ran'])
    await until(() => sandbox.read('led') !== '', { what: 'the first leader' })
    await until(async () => (await server.cli('zcard', '{holdfast:x}~line')) === '1', {
      what: 'the waiter to join the queue',
    })
    await server.kill()
    const started = performance.now()
    const late = sandbox.holdfast(['run', '-w', '5m', 'y', '--', 'echo', 'late'])
    const third = sandbox.holdfast(elect)
    const cron = sandbox.holdfast(['run', '--cron=@yearly', 'z', '--', 'echo', 'tick'])
    // Without --wait, an unreachable address is treated as a mistake.
    const withoutWait = sandbox.holdfast(['run', 'y', '--', 'echo', 'hasty'])
    expect(await withoutWait.end()).toMatchObject({ code: 69, out: '' })
    await wait(OUTAGE_MS - (performance.now() - started))
    const waiting = [...candidates, waiter, late, third, cron]
    expect(waiting.map(({ child }) => child.exitCode)).toEqual(waiting.map(() => null))
    await server.start()

    expect(await late.end()).toMatchObject({ code: 0, out: 'late\n' })
    expect(await cron.end()).toMatchObject({ code: 0, out: 'tick\n' })
    await until(() => sandbox.read('led').trim().split('\n').length > 1, {
      what: 'another leader',
    })
    expect(await server.cli('get', 'holdfast:x')).toBe('mine')
    expect(waiter.out).toBe('')
    await server.call('del', 'holdfast:x')
    expect(await waiter.end()).toMatchObject({ code: 0, out: 'ran\n' })
    // Its next retry may be up to five seconds later.
    await until(() => third.err.includes('is available again'), {
      what: 'the last candidate to get a reply',
      timeoutMs: 15_000,
    })
    for (const { err } of [waiter, late, third]) {
      expect(err).toMatch(
        /^holdfast: lock "\w+": the engine is unavailable; retrying \(.+ failed on redis/m,
      )
      expect(err).toMatch(/^holdfast: lock "\w+": the engine is available again\.$/m)
    }
    for (const run of [...candidates, third]) await ended(run)
  })

  it('does not keep a wait from ending on a timeout or a signal', async () => {
    await server.kill()
    const run = ['run', 'x', '-w', '1', '-q', '--', 'true']
    await withTimeWindows(async ({ openWindow }) => {
      const stopped = sandbox.holdfast(['run', 'x', '-w', '1h', '--', 'true'])
      await until(() => stopped.err.includes('; retrying'), { what: 'it to wait' })
      const inTime = openWindow(3000)
      const since = performance.now()
      stopped.kill('SIGTERM')
      expect((await stopped.end()).code).toBe(128 + 15)
      await inTime(() => expect(performance.now() - since).toBeLessThan(3000))
    })
    // One line, for the error.
    const late = await sandbox.holdfast(run).end()
    expect(late).toMatchObject({ code: 69, err: expect.stringMatching(/^holdfast: [^\n]+\n$/) })
    await server.start()
  })
})

describe('a start during a switchover', () => {
  it('exits with 69 without --wait, and otherwise runs after the promotion', async () => {
    await using primary = await startServer()
    await using replica = await startReplica(primary)
    sandbox.url = `${replica.url}?afterFailover=wait`
    const waiter = sandbox.holdfast(['run', '-w', '5m', '--ttl', '3', 'x', '--', 'echo', 'ran'])
    expect(await sandbox.holdfast(['run', '-n', 'x', '--', 'echo', 'hasty']).end()).toMatchObject({
      code: 69,
      out: '',
      err: expect.stringMatching(/^holdfast: connect failed on redis: .*READONLY/m),
    })
    await until(() => waiter.err.includes('; retrying'), { what: 'a retry' })
    await replica.call('replicaof', 'no', 'one')
    await endFirstPause(replica.url)
    expect(await waiter.end()).toMatchObject({ code: 0, out: 'ran\n' })
  })
})

async function ended(run: Run): Promise<void> {
  run.kill('SIGTERM')
  expect((await run.end()).code).toBe(128 + 15)
}
