// @module-tag releases
/** Late ticks and the retries of requests, beside the newest release. */
import * as holdfast from 'holdfast'
import * as jobs from 'holdfast/schedule'
import { beforeAll, describe, expect, it } from 'vitest'
import { storeHistory } from '../support/jobs/jobs.ts'
import { loadRelease } from '../support/package/release.ts'
import { NEWEST_RELEASE } from '../support/package/releases.ts'
import { startPostgres } from '../support/servers/postgres.ts'
import { startServer } from '../support/servers/servers.ts'
import { until } from '../support/until.ts'

type Build = Pick<typeof holdfast, 'connect'> & Pick<typeof jobs, 'schedule'>

const CURRENT: Build = { connect: holdfast.connect, schedule: jobs.schedule }
const PATIENT = { requestTimeoutMs: 30_000, ttlMs: 60_000 }
const timeoutMs = 60_000

let released: Build
beforeAll(async () => {
  released = await loadRelease(NEWEST_RELEASE, ['index.ts', 'schedule/index.ts'])
})

async function expectLateTickOnce(url: string): Promise<void> {
  await using operator = await holdfast.connect(url, PATIENT)
  const tick = Math.floor(Date.now() / 60_000 - 5) * 60_000
  const date = new Date(tick)
  const timing = { cron: `${date.getUTCMinutes()} ${date.getUTCHours()} * * *`, timezone: 'UTC' }
  await storeHistory(operator, 'late', { schedule: timing, cursor: tick - 1, nextTick: tick })
  const ticks: number[] = []
  await using stack = new AsyncDisposableStack()
  for (const build of [CURRENT, released, CURRENT]) {
    const replica = stack.use(await build.connect(url, PATIENT))
    build.schedule(replica, 'late', timing, (run) => ticks.push(+run.tick))
  }
  const hasEnded = async () => (await operator.job('late'))?.lastSuccess?.tick === tick
  await until(hasEnded, { what: 'the late tick', timeoutMs })
  await stack.disposeAsync()
  expect(ticks).toEqual([tick])
}

async function expectAttemptsOnce(url: string): Promise<void> {
  await using operator = await holdfast.connect(url, PATIENT)
  await using stack = new AsyncDisposableStack()
  const attempts: string[] = []
  const succeeded: number[] = []
  async function start(build: Build): Promise<holdfast.Holdfast> {
    const replica = stack.use(await build.connect(url, PATIENT))
    const options = { everyMs: 300, retries: 1, retryDelayMs: 700, onError() {} }
    build.schedule(replica, 'job', options, ({ tick, attempt, manual }) => {
      attempts.push(`${+tick}/${attempt}`)
      if (attempt === 1 && (manual || attempts.length % 5 === 0)) throw new Error('503')
      succeeded.push(+tick)
    })
    return replica
  }
  const requested: number[] = []
  let previous = await start(released)
  for (const build of [CURRENT, released, CURRENT]) {
    const next = await start(build)
    const requestId = requested.length
    const { run } = await operator.requestTick('job', { timeoutMs }, { requestId })
    await until(() => attempts.length > 4 * (requestId + 1), { what: 'more runs', timeoutMs })
    const request = await until(
      async () =>
        run ?? (await operator.job('job'))?.runs.find((each) => each.requestId === requestId),
      { what: 'the requested run', timeoutMs },
    )
    expect(request.requestId).toBe(requestId)
    requested.push(request.tick)
    await previous.close({ finishMs: 30_000 })
    previous = next
  }
  const isRetried = () => requested.every((tick) => succeeded.includes(tick))
  await until(isRetried, { what: 'the retry of each request', timeoutMs })
  await stack.disposeAsync()
  expect(attempts).toEqual([...new Set(attempts)])
  expect(succeeded).toEqual([...new Set(succeeded)])
}

describe.concurrent.each([
  ['runs a late tick once', expectLateTickOnce],
  ['repeats no attempt during a rollout and a rollback', expectAttemptsOnce],
])(`with ${NEWEST_RELEASE} alongside, a job %s`, (_, check) => {
  it('on Redis', { tags: ['redis'] }, async () => {
    await using server = await startServer()
    await check(server.url)
  })

  it('on PostgreSQL', { tags: ['postgresql'] }, async () => {
    await using server = await startPostgres()
    await check(server.url)
  })
})
