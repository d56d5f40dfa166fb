import type { Holdfast } from 'holdfast'
import { type JobContext, type ScheduleOptions, schedule, type Timing } from 'holdfast/schedule'
import { beforeEach, describe, expect, it, vi } from 'vitest'
import { mayNotFire } from '../../../test/support/faults/armed.ts'
import { JobCluster, records } from '../../../test/support/jobs/jobs.ts'

const MINUTE = { everyMs: 60_000, onError: () => {} }

let cluster: JobCluster
const until = (time: number) => cluster.clock.advance(time - cluster.clock.now())

/** Returns a function that counts the commands since this call. */
function countCommands(machines: readonly Holdfast[]) {
  const spies = machines.map(({ engine }) => ({
    acquire: vi.spyOn(engine, 'acquire'),
    inspect: vi.spyOn(engine, 'inspect'),
    renew: vi.spyOn(engine, 'renew'),
    read: vi.spyOn(records({ engine }), 'read'),
  }))
  return (...kinds: (keyof (typeof spies)[number])[]): number =>
    spies.flatMap((spy) => kinds.map((kind) => spy[kind].mock.calls)).flat().length
}

beforeEach(() => {
  cluster = new JobCluster()
})

describe('the cost of standby replicas', () => {
  it.each([10, 100])('is under a command a second for each of %d running jobs', async (jobs) => {
    const replicas = [1, 2, 3].map(() => cluster.machine())
    for (const replica of replicas) {
      for (let job = 0; job < jobs; job++) {
        schedule(replica, `job${job}`, { everyMs: 30_000 }, () => cluster.work(100_000))
      }
    }
    await until(35_000)
    const count = countCommands(replicas)
    await until(65_000)
    expect(count('acquire')).toBe(0)
    expect(count('inspect', 'renew', 'read') / 30).toBeLessThan(jobs)
  })

  it('is one read a second while a retry could become due', async () => {
    const replicas = [1, 2].map(() => cluster.machine())
    for (const replica of replicas) {
      schedule(replica, 'job', { ...MINUTE, retries: 1 }, () => cluster.work(50_000))
    }
    await until(70_000)
    const count = countCommands(replicas)
    await until(100_000)
    expect([count('acquire'), count('inspect')]).toEqual([0, 30])
  })
})

// Each case is repeated with the event at several points between two checks of the standby.
describe.each([0, 1300, 2600, 3900])('a standby replica (%d ms later)', (shiftMs) => {
  /** Starts a run at 60 s, and a standby beside it. Returns when the standby called the job. */
  async function standBy(
    options: Partial<Timing> & ScheduleOptions,
    work: () => unknown,
    standby = cluster.machine(),
  ) {
    const settings = { ...MINUTE, ...options } as Timing & ScheduleOptions
    const outage = { fromMs: Number.POSITIVE_INFINITY, refuse: 1 }
    // The outage starts only in the tests that call `crash`.
    const holder = mayNotFire(() => cluster.machine({ plan: [outage] }))
    const handle = schedule(holder, 'job', settings, work)
    await until(60_000 + shiftMs)
    const starts: { at: number; tick: number; attempt: number }[] = []
    schedule(standby, 'job', settings, ({ tick, attempt }: JobContext) => {
      starts.push({ at: cluster.clock.now(), tick: tick.getTime(), attempt })
    })
    /** Resolves to the expiry of the holder's lease. */
    const crash = async (): Promise<number> => {
      outage.fromMs = 0
      return cluster.clock.now() + ((await cluster.observer.inspect('job'))?.holders[0]?.ttlMs ?? 0)
    }
    return { holder, handle, starts, crash }
  }
  const forever = () => new Promise(() => {})
  // The engine's time has whole milliseconds.
  const within = (from: number, ms: number) =>
    expect.toSatisfy((at: number) => from - 1 <= at && at <= from + ms + 1)

  it.each([10_000, 30_000])('takes over when a lease of %d ms expires', async (ttlMs) => {
    const { starts, crash } = await standBy({ ttlMs }, forever)
    await until(125_000 + shiftMs)
    const expiry = await crash()
    await until(expiry + 1000)
    const tick = expiry - (expiry % 60_000)
    expect(starts).toEqual([{ at: within(expiry, 500), tick, attempt: 1 }])
  })

  it.each([
    [true, 1000],
    [false, 5000],
  ])('notices a lease that ends early (detectsDeadHolders: %s)', async (detects, withinMs) => {
    const standby = cluster.machine()
    Object.assign(standby.engine, { detectsDeadHolders: detects })
    const { starts, crash } = await standBy({ ttlMs: 60_000 }, forever, standby)
    await until(130_000 + shiftMs).then(crash)
    await cluster.observer.forceRelease('job')
    await until(140_000)
    expect(starts).toEqual([{ at: within(130_000 + shiftMs, withinMs), tick: 120_000, attempt: 1 }])
  })

  it.each([0, 1000, 20_000])('starts a retry with a delay of %d ms', async (retryDelayMs) => {
    const failLater = () => cluster.work(20_000).then(() => Promise.reject(new Error('no disk')))
    const { starts } = await standBy({ retries: 1, retryDelayMs }, failLater)
    await until(110_000)
    const at = within(80_000 + retryDelayMs, Math.max(0, 1000 - retryDelayMs))
    expect(starts).toEqual([{ at, tick: 60_000, attempt: 2 }])
  })

  it.each([
    ['the next tick', {}, 119_990, 120_000, 0],
    ['a tick that catches up', { catchUp: true }, 140_000, 140_000, 1000],
  ])('starts %s after the holder has stopped', async (_, options, end, dueAt, withinMs) => {
    const { starts, handle } = await standBy(options, () => cluster.work(end - 60_000))
    void handle.stop()
    await until(150_000)
    expect(starts).toEqual([{ at: within(dueAt, withinMs), tick: 120_000, attempt: 1 }])
  })

  it('starts a tick that came between the end of a run and its release', async () => {
    const { starts, handle, holder } = await standBy({}, () => cluster.work(59_990))
    const release = holder.engine.release.bind(holder.engine)
    holder.engine.release = (entry) => cluster.work(300).then(() => release(entry))
    void handle.stop()
    await until(130_000)
    expect(starts).toEqual([{ at: within(120_290, 1000), tick: 120_000, attempt: 1 }])
  })

  it('starts a queued manual run after the holder has stopped', async () => {
    const { starts, handle } = await standBy({}, () => cluster.work(30_000))
    void handle.stop()
    await until(75_000 + shiftMs).then(() => cluster.observer.runJob('job'))
    await until(100_000)
    expect(starts).toMatchObject([{ at: within(90_000, 1000) }])
  })

  it('takes over even if it may not inspect locks', async () => {
    const standby = cluster.machine()
    vi.spyOn(standby.engine, 'inspect').mockRejectedValue(new Error('denied'))
    const { starts, crash } = await standBy({}, forever, standby)
    const expiry = await until(125_000).then(crash)
    await until(140_000)
    expect(starts).toEqual([{ at: within(expiry, 1000), tick: 120_000, attempt: 1 }])
  })
})
