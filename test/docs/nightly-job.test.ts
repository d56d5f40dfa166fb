/** The three recipes for a nightly job survive the same mishaps, on the simulated clock. */
import { describe, expect, it } from 'vitest'
import { JobCluster, warningsOf } from '../support/jobs/jobs.ts'
import { evaluate } from './service/simulated-service.ts'

const MINUTE_MS = 60_000
const HOUR_MS = 60 * MINUTE_MS

describe.each([
  ['readmeSchedule', '2030-01-01T02:29:00Z'],
  ['productionService', '2030-01-01T02:29:00Z'],
  ['scheduledJob', '2030-01-01T01:29:00Z'],
])('%s, from a minute before its tick', (name, time) => {
  /** `starts` has the minute at which each attempt started. */
  function deploy(work: (attempt: number) => unknown) {
    const cluster = new JobCluster()
    cluster.offsetMs = Date.parse(time)
    const starts: number[] = []
    async function report() {
      await work(starts.push(Math.round(cluster.clock.now() / MINUTE_MS)))
      return { ok: true, text: () => '' }
    }
    async function startReplica() {
      const holdfast = warningsOf(cluster.machine(), [])
      await evaluate(name, holdfast, { holdfast, sendReport: report, fetch: report })
      return holdfast
    }
    return { clock: cluster.clock, starts, startReplica }
  }

  it('doubles the wait between retries, up to ten minutes', async () => {
    const { clock, starts, startReplica } = deploy(() => Promise.reject(new Error('no reply')))
    await startReplica()
    await clock.advance(HOUR_MS)
    expect(starts).toEqual([1, 2, 4, 8, 16, 26])
  })

  it('runs the tick after three hours without a replica', async () => {
    const { clock, starts, startReplica } = deploy(() => {})
    const first = await startReplica()
    await clock.advance(10_000)
    await Promise.all([first.close(), clock.advance(3 * HOUR_MS - 10_000)])
    await startReplica()
    await clock.advance(HOUR_MS)
    expect(starts).toEqual([180])
  })

  it('retries a hung run after six hours', async () => {
    const { clock, starts, startReplica } = deploy(
      (attempt) => attempt > 1 || new Promise(() => {}),
    )
    await Promise.all([startReplica(), startReplica()])
    await clock.advance(7 * HOUR_MS)
    expect(starts).toEqual([1, 362])
  })
})
