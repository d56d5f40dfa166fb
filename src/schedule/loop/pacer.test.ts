import { schedule } from 'holdfast/schedule'
import { beforeEach, describe, expect, it } from 'vitest'
import { JobCluster, records } from '../../../test/support/jobs/jobs.ts'
import type { SimulatedClock } from '../../testing/time/simulated-clock.ts'
import { ControlsWatcher } from '../claiming/controls-watcher.ts'
import { Pacer } from './pacer.ts'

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

it('starts the jobs of healthy shards within 4 s while a third shard is slow', async () => {
  const cluster = new JobCluster()
  const replica = cluster.machine({ plan: [{ delayMs: 1 }] })
  let healthy = 0
  for (let i = 0; i < 900; i++) {
    const isSlow = i % 3 === 0
    schedule(
      replica,
      `${isSlow ? 'slow' : 'fast'}${i}`,
      { everyMs: 30_000 },
      () => isSlow || healthy++,
    )
  }
  await cluster.clock.advance(29_000)
  const store = records(replica)
  const [read, write] = [store.read.bind(store), store.write.bind(store)]
  const reach = (name: string) => cluster.work(name.startsWith('slow') ? 900 : 0)
  store.read = (kind, name) => reach(name).then(() => read(kind, name))
  store.write = (entry, record) => reach(entry.name).then(() => write(entry, record))
  healthy = 0
  await cluster.clock.advance(1000 + 4000)
  expect(healthy).toBe(600)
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

it.each([
  ['a saturated server', { requestMs: 5, connectMs: 0 }],
  ['a server that is slow to connect', { requestMs: 0.3, connectMs: 3000 }],
])('bounds the job locks that a replica holds on %s', async (_, { requestMs, connectMs }) => {
  const cluster = new JobCluster()
  const { clock } = cluster
  const replica = cluster.machine()
  // The server handles one request at a time.
  let freeAt = connectMs
  const queued =
    <Args extends unknown[], Reply>(call: (...args: Args) => Promise<Reply>) =>
    async (...args: Args): Promise<Reply> => {
      freeAt = Math.max(freeAt, clock.now()) + requestMs
      await cluster.work(freeAt - clock.now())
      return await call(...args)
    }
  const [{ engine }, store] = [replica, records(replica)]
  engine.acquire = queued(engine.acquire.bind(engine))
  engine.release = queued(engine.release.bind(engine))
  store.read = queued(store.read.bind(store))
  store.write = queued(store.write.bind(store))
  const errors: unknown[] = []
  let [held, peak] = [0, 0]
  replica.on('granted', () => (peak = Math.max(peak, ++held)))
  replica.on('released', () => held--)
  const options = { cron: '0 12 * * *', onError: (error: unknown) => errors.push(error) }
  for (let i = 0; i < 800; i++) schedule(replica, `job${i}`, options, () => {})
  await clock.advance(25_000)
  expect([(await cluster.observer.jobs()).length, errors]).toEqual([800, []])
  expect(peak).toBeLessThanOrEqual(3 * 96)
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

describe('waiting steps', () => {
  let clock: SimulatedClock
  let controls: ControlsWatcher
  let pacer: Pacer
  let started: { id: number; end: () => void }[]
  beforeEach(() => {
    const cluster = new JobCluster()
    const { runtime } = cluster.observer
    clock = cluster.clock
    controls = new ControlsWatcher(runtime)
    pacer = new Pacer(runtime, controls)
    started = []
  })

  const range = (count: number) => Array.from({ length: count }, (_, index) => index)
  const ask = (ids: number[], isUrgent = true) => {
    for (const id of ids) void pacer.turn(isUrgent).then((end) => started.push({ id, end }))
  }
  const order = () => started.map(({ id }) => id)
  const countAfter = (ms: number) => clock.advance(ms).then(() => started.length)
  const read = (ms: number) => clock.advance(ms).then(() => pacer.measure(clock.now() - ms))

  it('leave the event loop to the application after every 16', async () => {
    ask(range(40))
    const counts: number[] = []
    const observe = () => counts.push(started.length) < 3 && clock.setTimer(observe, 0)
    clock.setTimer(observe, 0)
    await clock.advance(0)
    expect([counts, clock.timers]).toEqual([[16, 32, 40], 0])
  })

  it('start one for each that ends, once 96 are in progress', async () => {
    ask(range(200))
    expect(await countAfter(0)).toBe(96)
    started[0]?.end()
    started[0]?.end()
    expect(await countAfter(0)).toBe(97)
  })

  it('pass the others only when none has ended for a second', async () => {
    await read(0)
    ask(range(300))
    await clock.advance(600)
    started[0]?.end()
    await clock.advance(500)
    ask([300])
    expect([await countAfter(499), await countAfter(1)]).toEqual([97, 97 + 96])
    expect(await countAfter(1000)).toBe(97 + 2 * 96)
  })

  it('start in their order if they are few, with the urgent ones first', async () => {
    ask([100, 101], false)
    ask(range(16))
    await clock.advance(0)
    expect(order()).toEqual([...range(16), 100, 101])
  })

  it('start at random if they are many, so that replicas claim different jobs', async () => {
    ask(range(48))
    ask(range(80).slice(48), false)
    await clock.advance(0)
    expect(Math.max(...order().slice(0, 16))).toBeGreaterThan(24)
    expect(order().sort((a, b) => a - b)).toEqual(range(80))
  })

  it.each([
    ['a slow first connection', [500], 96],
    ['a distant server', [10, 10], 96 + 40],
    ['a very distant server, gradually', [100, 100, 100], 3 * 96],
    ['a very distant server', Array<number>(8).fill(100), 96 + 400],
    ['a server that slows down with each step', [100, 100, 200, 200, 200], 2 * 96],
    ['a server that is only slow under load', [10, 10, 500], 96 + 2],
    ['a server that has moved away', [0, ...Array<number>(4000).fill(10)], 96 + 40],
  ])('get the room that suits %s', async (_, latencies, room) => {
    for (const ms of latencies) await read(ms)
    ask(range(600))
    expect(await countAfter(0)).toBe(room)
  })

  it('get more room only once per round trip', async () => {
    await read(100)
    await read(100)
    for (const _ of range(10)) pacer.measure(clock.now() - 100)
    ask(range(600))
    expect(await countAfter(0)).toBe(2 * 96)
  })

  it.each([
    ['the server has yet to reply', [], 10_000],
    ['reads are slow', [0, 300], 2400],
    ['a read was very slow', [0, 5000], 10_000],
  ])('wait longer before passing the others if %s', async (_, latencies, stallMs) => {
    for (const ms of latencies) await read(ms)
    ask(range(300))
    expect([await countAfter(stallMs - 1), await countAfter(1)]).toEqual([96, 2 * 96])
  })

  it('do not pass the others while their reads get replies', async () => {
    await read(0)
    ask(range(300))
    await clock.advance(900)
    await read(0)
    expect([await countAfter(999), await countAfter(1)]).toEqual([96, 2 * 96])
  })

  it('get more room if each has to read the controls of many jobs', async () => {
    controls.entries = 50
    ask(range(300))
    expect(await countAfter(0)).toBe(196)
  })
})
