// @module-tag releases
// @module-tag redis
import { connect } from 'holdfast'
import type { schedule } from 'holdfast/schedule'
import { expect } from 'vitest'
import { readHistory } from '../../src/core/jobs/history.ts'
import { storeHistory } from '../support/jobs/jobs.ts'
import { loadRelease } from '../support/package/release.ts'
import { releasesFrom } from '../support/package/releases.ts'
import { itRepeats } from '../support/repeats.ts'
import { startServer } from '../support/servers/servers.ts'
import { until } from '../support/until.ts'

interface Build {
  readonly connect: typeof connect
  readonly schedule: typeof schedule
}

const VERSIONS = releasesFrom('0.1.0').reverse()

itRepeats(VERSIONS, 'version %s keeps `carried` when it edits and runs a job', async (version) => {
  const old = await loadRelease<Build>(version, ['index.ts', 'schedule/index.ts'])
  await using server = await startServer()
  await using observer = await connect(server.url, { requestTimeoutMs: 30_000 })
  await storeHistory(observer, 'job', { carried: 60_000 })
  await using holdfast = await old.connect(server.url, { requestTimeoutMs: 30_000 })
  old.schedule(holdfast, 'job', { everyMs: 200 }, () => {})
  const hasSucceeded = async () =>
    (await observer.job('job'))?.runs.some(({ outcome }) => outcome === 'succeeded') === true
  await until(hasSucceeded, { what: 'a run', timeoutMs: 60_000 })
  const { history } = await readHistory(observer.runtime, 'job')
  expect(history).toMatchObject({ schedule: { everyMs: 200 }, carried: 60_000 })
})
