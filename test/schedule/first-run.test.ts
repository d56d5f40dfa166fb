// @module-tag redis
import { join } from 'node:path'
import { connect, type Holdfast } from 'holdfast'
import { describe, it } from 'vitest'
import { Program } from '../support/processes/program.ts'
import { startServer } from '../support/servers/servers.ts'
import { until } from '../support/until.ts'

const REPLICA = join(import.meta.dirname, 'new-job.mjs')
const timeoutMs = 60_000

/** Starts processes that schedule the job at the same moment. */
async function deploy(
  stack: AsyncDisposableStack,
  count: number,
  ...args: string[]
): Promise<Program[]> {
  const replicas = Array.from({ length: count }, () => stack.use(new Program(REPLICA, args)))
  await Promise.all(replicas.map((each) => each.waitForLine(/^connected/, timeoutMs)))
  for (const { child } of replicas) child.kill('SIGUSR2')
  return replicas
}

/** Everything that the replicas have run or logged, once they have stopped. */
async function stop(replicas: Program[]): Promise<string[]> {
  await Promise.all(replicas.map((each) => each.end('SIGTERM')))
  return replicas.flatMap(({ lines }) => lines.filter((line) => line !== 'connected'))
}

const succeeded = (observer: Holdfast): Promise<unknown> =>
  until(async () => (await observer.job('job'))?.lastSuccess, { what: 'a success', timeoutMs })

describe.concurrent('a job with immediately', { timeout: 120_000 }, () => {
  it('runs once on replicas that start together, and not after a deployment', async ({
    expect,
  }) => {
    await using server = await startServer()
    await using observer = await connect(server.url, { requestTimeoutMs: 30_000 })
    await using stack = new AsyncDisposableStack()
    const first = await deploy(stack, 3, server.url)
    await succeeded(observer)
    expect(await stop(first)).toEqual(['ran 1'])

    const second = await deploy(stack, 1, server.url)
    // This result needs a write by the new replica, which would also have claimed a run.
    expect(await observer.retireJob('job')).toEqual({ status: 'scheduled' })
    expect(await stop(second)).toEqual([])
  })

  it('is retried by the next deployment if its first run is killed', async ({ expect }) => {
    await using server = await startServer()
    await using observer = await connect(server.url, { requestTimeoutMs: 30_000 })
    await using stack = new AsyncDisposableStack()
    for (const killed of await deploy(stack, 1, server.url, 'hangs')) {
      await killed.waitForLine(/^ran 1/, timeoutMs)
      await killed.end('SIGKILL')
    }
    // Saves the wait for the lease to expire.
    await observer.forceRelease('job')

    const replicas = await deploy(stack, 2, server.url)
    await succeeded(observer)
    expect(await stop(replicas)).toEqual(['ran 2'])
  })
})
