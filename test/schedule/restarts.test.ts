// @module-tag redis
import { join } from 'node:path'
import { connect } from 'holdfast'
import { describe, it } from 'vitest'
import { waitForMissedTick } from '../support/jobs/jobs.ts'
import { Program } from '../support/processes/program.ts'
import { startServer } from '../support/servers/servers.ts'
import { until } from '../support/until.ts'

const REPLICA = join(import.meta.dirname, 'restarted.mjs')

describe.concurrent('a replica with default options', { timeout: 120_000 }, () => {
  it('runs the tick that passed during its restart, and logs nothing', async ({ expect }) => {
    await using server = await startServer()
    await using observer = await connect(server.url, { requestTimeoutMs: 30_000 })
    await using first = new Program(REPLICA, [server.url, '10000'])
    await waitForMissedTick(observer, first)

    await using second = new Program(REPLICA, [server.url, '10000'])
    const [, tick] = await second.waitForLine(/^ran (\d+)/, 60_000)
    const [, startedAt] = await second.waitForLine(/^started (\d+)/)
    expect(Number(tick)).toBeLessThan(Number(startedAt))
    expect(await second.end('SIGTERM')).toBe(0)
    expect([...first.all(/\[job-.*/), ...second.all(/\[job-.*/)]).toEqual([])
  })

  it('logs a run that was killed in another process, once', async ({ expect }) => {
    await using server = await startServer()
    await using observer = await connect(server.url, { requestTimeoutMs: 30_000 })
    await using killed = new Program(REPLICA, [server.url, '200', 'hangs'])
    await killed.waitForLine(/^ran/, 60_000)
    await using a = new Program(REPLICA, [server.url, '200'])
    await using b = new Program(REPLICA, [server.url, '200'])
    await Promise.all([a, b].map((each) => each.waitForLine(/^started/, 60_000)))
    await killed.end('SIGKILL')
    // Saves the wait for the lease to expire.
    await observer.forceRelease('job')

    const lines = (pattern: RegExp) => [...a.all(pattern), ...b.all(pattern)].map(([line]) => line)
    await until(() => lines(/^ran/).length >= 3, { what: 'later runs', timeoutMs: 60_000 })
    await Promise.all([a, b].map((each) => each.end('SIGTERM')))
    expect(lines(/\[job-.*/)).toEqual([
      expect.stringMatching(`job-interrupted.* process ${killed.child.pid} on `),
    ])
  })
})
