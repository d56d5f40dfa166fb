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
