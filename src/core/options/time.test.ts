import { nextTicks } from 'holdfast/schedule'
// Some builds of Node.js 26 lack Temporal. This is the runtime's own, if it has one.
import { Temporal } from 'temporal-polyfill'
import { describe, expect, it } from 'vitest'
import { runOf, T1 } from '../../../test/support/jobs/job-history.ts'
import { JobCluster, storeHistory } from '../../../test/support/jobs/jobs.ts'

const TIMING = { everyMs: 1000 }

const EXACT: Record<string, (ms: number) => Date | Temporal.Instant | Temporal.ZonedDateTime> = {
  Date: (ms) => new Date(ms),
  Instant: (ms) => Temporal.Instant.fromEpochMilliseconds(ms),
  ZonedDateTime: (ms) =>
    Temporal.Instant.fromEpochMilliseconds(ms).toZonedDateTimeISO('Asia/Tokyo'),
  "library's date": (ms) => ({ valueOf: () => ms }) as Date,
}

describe.each(Object.entries(EXACT))('a time as a %s', (_, at) => {
  it('is the start of nextTicks', () => {
    expect(nextTicks(TIMING, 1, at(5000))).toEqual([new Date(6000)])
  })

  it('is the since of retryFamily', async () => {
    const cluster = new JobCluster()
    cluster.offsetMs = T1 + 60_000
    const { observer } = cluster
    const row = { family: 'r', graceMs: 0, listedAt: 0 }
    await storeHistory(observer, 'r:1', { row, runs: [runOf(T1, { outcome: 'failed' })] })
    expect(await observer.retryFamily('r', { since: at(T1 + 30_000) })).toMatchObject({
      requested: 0,
    })
    expect(await observer.retryFamily('r', { since: at(T1) })).toMatchObject({ requested: 1 })
  })
})

it.each<[string, unknown]>([
  ['a PlainDate', Temporal.PlainDate.from('2030-01-01')],
  ['a PlainDateTime', Temporal.PlainDateTime.from('2030-01-01T09:00')],
  ['a Duration', Temporal.Duration.from({ hours: 1 })],
  ['an object without a prototype', Object.create(null)],
  ['an empty array', []],
])('names the argument that is %s', async (_, value) => {
  const { observer } = new JobCluster()
  const time = value as never
  expect(() => nextTicks(TIMING, 1, time)).toThrow(/^after must be .*Temporal\.Instant/)
  await expect(observer.runJob('job', { retryFailed: true, tick: time })).rejects.toThrow(
    /^tick must be .*Temporal\.Instant/,
  )
  await expect(observer.retryFamily('r', { since: time })).rejects.toThrow(
    /^since must be .*Temporal\.Instant/,
  )
  expect(() => nextTicks({ everyMs: time })).toThrow(/^everyMs must be/)
  expect(() => observer.mutex('job', { ttlMs: time })).toThrow(/^ttlMs must be/)
})
