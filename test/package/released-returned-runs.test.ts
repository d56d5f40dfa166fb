// @module-tag redis
// @module-tag releases
// @module-tag isolated
import { once } from 'node:events'
import { connect, type Holdfast } from 'holdfast'
import { type JobRunContext, schedule } from 'holdfast/schedule'
import { expect, it } from 'vitest'
import { loadRelease } from '../support/package/release.ts'
import { NEWEST_RELEASE } from '../support/package/releases.ts'
import { startServer } from '../support/servers/servers.ts'
import { until } from '../support/until.ts'

const current = { connect, schedule }

/** Serves one request with a function that returns only after a forced release. */
async function outliveLease(build: typeof current, holdfast: Holdfast): Promise<void> {
  let hasStarted = false
  const job = async ({ signal }: JobRunContext) => {
    hasStarted = true
    await once(signal, 'abort')
  }
  const handle = build.schedule(holdfast, 'job', { manual: true, onError() {} }, job)
  const timeoutMs = 60_000
  await until(() => holdfast.job('job'), { what: 'the job', timeoutMs })
  await holdfast.runJob('job', { timeoutMs: 0 })
  await until(() => hasStarted, { what: 'the run', timeoutMs })
  await holdfast.forceRelease('job')
  const hasEnded = async () => (await holdfast.job('job'))?.runs[0]?.durationMs !== undefined
  await until(hasEnded, { what: 'the end of the run', timeoutMs })
  await handle.stop()
}

it('shares a history with the newest release, which keeps the mark of a returned run', {
  timeout: 180_000,
}, async () => {
  const release = await loadRelease<typeof current>(NEWEST_RELEASE, [
    'index.ts',
    'schedule/index.ts',
  ])
  await using server = await startServer()
  await using ours = await connect(server.url)
  await using theirs = await release.connect(server.url)

  await outliveLease(current, ours)
  expect(await theirs.job('job')).toMatchObject({
    failed: true,
    runs: [{ outcome: 'interrupted' }],
  })
  await outliveLease(release, theirs)
  expect(await ours.job('job')).toMatchObject({
    failed: true,
    runs: [{ outcome: 'interrupted' }, { outcome: 'interrupted', returned: true }],
  })
})
