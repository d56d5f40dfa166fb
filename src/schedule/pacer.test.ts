import { schedule } from 'holdfast/schedule'
import { expect, it } from 'vitest'
import { JobCluster, records } from '../../test/support/jobs.ts'

it('runs a job while the reads of 300 others hang', async () => {
  const cluster = new JobCluster()
  const replica = cluster.machine()
  const starts: number[] = []
  for (let i = 0; i < 300; i++)
    schedule(replica, `a${i}`, { everyMs: 30_000, onError() {} }, () => {})
  schedule(replica, 'healthy', { everyMs: 30_100 }, () => starts.push(cluster.clock.now()))
  await cluster.clock.advance(29_000)
  const store = records(replica)
  const read = store.read.bind(store)
  store.read = (kind, name) => (name.startsWith('a') ? new Promise(() => {}) : read(kind, name))
  await cluster.clock.advance(4500)
  expect(starts).toHaveLength(1)
})

it('holds about 100 job locks per replica while 300 new jobs are registered', async () => {
  const cluster = new JobCluster()
  const errors: unknown[] = []
  let [held, peak] = [0, 0]
  for (const _ of [1, 2]) {
    const replica = cluster.machine({ plan: [{ delayMs: 2 }] })
    replica.on('granted', () => (peak = Math.max(peak, ++held)))
    replica.on('released', () => held--)
    const options = { cron: '0 12 * * *', onError: (error: unknown) => errors.push(error) }
    for (let i = 0; i < 300; i++) schedule(replica, `job${i}`, options, () => {})
  }
  await cluster.clock.advance(5000)
  expect([(await cluster.observer.jobs()).length, errors]).toEqual([300, []])
  expect(peak).toBeGreaterThan(16)
  expect(peak).toBeLessThanOrEqual(2 * 120)
})

it('does not count a job that is running', async () => {
  const cluster = new JobCluster()
  const replica = cluster.machine()
  let running = 0
  const job = () => cluster.work(10_000 + running++)
  await cluster.clock.advance(1000)
  for (let i = 0; i < 200; i++) schedule(replica, `job${i}`, { everyMs: 30_000 }, job)
  await cluster.clock.advance(29_500)
  expect(running).toBe(200)
})

it('runs every tick of 300 fast jobs on a distant server', async () => {
  const cluster = new JobCluster()
  const replica = cluster.machine()
  const store = records(replica)
  const [read, write] = [store.read.bind(store), store.write.bind(store)]
  store.read = (...args) => cluster.work(100).then(() => read(...args))
  store.write = (...args) => cluster.work(100).then(() => write(...args))
  const ticks: number[] = []
  for (let i = 0; i < 300; i++)
    schedule(replica, `job${i}`, { everyMs: 1000 }, ({ tick }) => ticks.push(tick.getTime()))
  await cluster.clock.advance(6000)
  expect(ticks.filter((tick) => tick === 3000 || tick === 4000)).toHaveLength(600)
})
