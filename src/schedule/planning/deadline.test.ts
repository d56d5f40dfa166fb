import { type JobRunContext, schedule } from 'holdfast/schedule'
import { beforeEach, expect, it, vi } from 'vitest'
import { JobCluster, records } from '../../../test/support/jobs/jobs.ts'

const OPTIONS = { everyMs: 60_000, startDeadlineMs: 10_000, onError: () => {} }

let cluster: JobCluster
const until = (seconds: number) => cluster.clock.advance(seconds * 1000 - cluster.clock.now())
const fail = () => Promise.reject(new Error('no disk'))

beforeEach(() => {
  cluster = new JobCluster()
})

it.each([
  [69, ['60000/1 succeeded'], []],
  [71, [], [{ from: 60_000, to: 60_000, reason: 'late' }]],
])('catches up on a tick only before its deadline (at %i s)', async (seconds, runs, skipped) => {
  const first = schedule(cluster.machine(), 'job', OPTIONS, () => {})
  await until(1).then(() => first.stop())
  await until(seconds)
  schedule(cluster.machine(), 'job', { ...OPTIONS, catchUp: true }, () => {})
  await until(119)
  expect([await cluster.runs(), (await cluster.report()).skipped]).toEqual([runs, skipped])
})

it('skips a tick whose mutex was held past the deadline, but not a manual run', async () => {
  schedule(cluster.machine(), 'job', OPTIONS, () => {})
  await until(50)
  const lease = await cluster.observer.mutex('job').acquire()
  await cluster.observer.runJob('job', { timeoutMs: 0 })
  await until(75).then(() => lease.release())
  await until(121)
  expect(await cluster.runs()).toEqual(['50001/1 succeeded', '120000/1 succeeded'])
  expect((await cluster.report()).skipped).toEqual([{ from: 60_000, to: 60_000, reason: 'late' }])
})

it('gives up the retries that would start after the deadline, and records that once', async () => {
  schedule(cluster.machine(), 'job', { ...OPTIONS, retries: 9, retryDelayMs: 4000 }, fail)
  await until(119)
  expect(await cluster.runs()).toEqual([1, 2, 3].map((attempt) => `60000/${attempt} failed`))
  const skipped = [{ from: 60_000, to: 60_000, reason: 'late', attempt: 4 }]
  expect(await cluster.report()).toMatchObject({ failed: true, skipped })
})

it.each([1, 2])(
  'skips attempt %i if storing its claim takes until after the deadline',
  async (n) => {
    const holdfast = cluster.machine()
    const write = records(holdfast).write.bind(records(holdfast))
    vi.spyOn(records(holdfast), 'write').mockImplementation(async (entry, record) => {
      const { outcome, attempt } = JSON.parse(record.value).runs[0] ?? {}
      if (outcome === 'running' && attempt === n) await cluster.work(2000)
      return await write(entry, record)
    })
    const job = vi.fn(fail)
    schedule(holdfast, 'job', { ...OPTIONS, startDeadlineMs: 1900, retries: 1 }, job)
    await until(119)
    expect(job).toHaveBeenCalledTimes(n - 1)
    const skipped = [{ from: 60_000, to: 60_000, reason: 'late' }]
    expect(await cluster.report()).toMatchObject({ runs: { length: n - 1 }, skipped })
  },
)

it('rejects an invalid deadline', () => {
  const options = { ...OPTIONS, startDeadlineMs: 0 }
  expect(() => schedule(cluster.machine(), 'job', options, fail)).toThrow('startDeadlineMs must')
})

it('passes the last successful tick to the job, even after it has left the history', async () => {
  const seen: (number | undefined)[] = []
  const job = ({ tick, lastSuccessfulTick }: JobRunContext) => {
    seen.push(lastSuccessfulTick?.getTime())
    return tick.getTime() === 2000 ? cluster.work(300) : fail()
  }
  for (const _ of [1, 2]) schedule(cluster.machine(), 'job', { ...OPTIONS, everyMs: 1000 }, job)
  await until(30.5)
  expect(seen).toEqual([undefined, undefined, ...Array(28).fill(2000)])
  expect((await cluster.report()).lastSuccess).toEqual({ tick: 2000, endedAt: 2300 })
})
