import { schedule } from 'holdfast/schedule'
import { expect, it } from 'vitest'
import { JobCluster, records } from '../../../test/support/jobs/jobs.ts'
import { HOUR, MINUTE, many, Tenants } from '../../../test/support/jobs/tenants.ts'
import { sleep } from '../../core/contract/clock.ts'

/** One replica with schedules that share a tick each minute. It counts the bytes that it reads. */
function tenants(count: number, grantMs = 0) {
  const cluster = new JobCluster()
  const replica = cluster.machine()
  const names = Array.from({ length: count }, (_, index) => `sync:${`${index}`.padStart(36, '0')}`)
  const starts: number[] = []
  for (const name of names) {
    schedule(replica, name, { everyMs: 60_000 }, () => starts.push(cluster.clock.now()))
  }
  const acquire = replica.engine.acquire.bind(replica.engine)
  let busy = Promise.resolve()
  replica.engine.acquire = (claim) => {
    if (grantMs > 0) busy = busy.then(() => sleep(cluster.clock, grantMs))
    return busy.then(() => acquire(claim))
  }
  const store = records(replica)
  const read = store.read.bind(store)
  const received = { bytes: 0 }
  store.read = async (kind, name) => {
    const snapshot = await read(kind, name)
    received.bytes += snapshot.value?.length ?? 0
    return snapshot
  }
  const until = (time: number) => cluster.clock.advance(time - cluster.clock.now())
  const pause = (paused: readonly string[]) => {
    const revision = Math.floor(cluster.clock.now())
    const controls = { requests: [], pauseRevision: revision, pausedAt: revision, revision }
    return cluster.overwriteControls(
      JSON.stringify({ jobs: paused.map((name) => [name, controls]) }),
    )
  }
  return { names, starts, received, until, pause }
}

it.each([
  [100, 0, 200],
  [1000, 0, 200],
  [100, 2, 400],
  [1000, 2, 2600],
])(
  'reads at most 3 times as much for %d schedules with half paused, at %d ms per grant',
  async (count, grantMs, latestStartMs) => {
    const { names, starts, received, until, pause } = tenants(count, grantMs)
    const bytesOfTick = async (tick: number): Promise<number> => {
      await until(tick - 500)
      received.bytes = 0
      await until(tick + 5000)
      return received.bytes
    }
    const without = await bytesOfTick(60_000)
    await pause(names.slice(count / 2))
    expect(await bytesOfTick(120_000)).toBeLessThan(3 * without)
    expect(starts).toHaveLength(1.5 * count)
    expect(Math.max(...starts)).toBeLessThan(120_000 + latestStartMs)
  },
)

it('applies a pause that is stored while claims wait for their read', async () => {
  const { names, starts, until, pause } = tenants(200)
  await until(50_000).then(() => pause(names.slice(100)))
  await until(60_005)
  const started = starts.length
  expect(started).toBeLessThan(100)
  await pause(names)
  await until(65_000)
  expect(starts).toHaveLength(started)
})

it('starts 45 rows a second beside 500 paused ones', async () => {
  const t = new Tenants()
  const paused = many(500, '0 18 * * *').map((row) => ({ ...row, id: `paused-${row.id}` }))
  t.table = [...many(200), ...paused]
  await t.until(HOUR - 3 * MINUTE)
  const revision = t.clock.now()
  const controls = { requests: [], pauseRevision: revision, pausedAt: revision, revision }
  await t.overwriteControls(JSON.stringify({ jobs: paused.map(({ id }) => [`r:${id}`, controls]) }))
  t.start()
  await t.until(HOUR + 4000)
  expect(t.starts.length).toBeGreaterThanOrEqual(4 * 45)
})
