import { queueEntry } from 'holdfast/testing'
import { afterEach, describe, expect, it } from 'vitest'
import type { Engine, Held } from '../../../src/core/contract/engine.ts'
import { MachineClock } from '../../../src/engines/sqlite/platform/machine-clock.ts'
import { Machine, scratch } from './support.ts'

const engines: Engine[] = []

afterEach(async () => {
  for (const engine of engines.splice(0)) await engine.close()
})

function open(machine: Machine, path: string): Engine {
  const engine = machine.engine(path)
  engines.push(engine)
  return engine
}

const attempt = (engine: Engine, name: string) =>
  engine.acquire({ ...queueEntry(name), wait: false })
const acquire = async (engine: Engine, ...args: Parameters<typeof queueEntry>) =>
  (await engine.acquire({ ...queueEntry(...args), wait: true })) as Held

describe('a lease on SQLite', () => {
  it.each([-3_600_000, 3_600_000])(
    'is unaffected by a wall clock step of %d ms',
    async (stepMs) => {
      using files = scratch()
      const machine = new Machine()
      const [one, other] = [open(machine, files.path), open(machine, files.path)]
      await acquire(one, 'a', { ttlMs: 10_000 })
      machine.wallOffsetMs += stepMs
      await machine.clock.advance(9_999)
      expect((await attempt(other, 'a')).state).toBe('absent')
      await machine.clock.advance(1)
      expect((await attempt(other, 'a')).state).toBe('held')
    },
  )

  it('expires during a system suspend, as seen by the first process that checks', async () => {
    using files = scratch()
    const machine = new Machine()
    const [one, other] = [open(machine, files.path), open(machine, files.path)]
    const { deadline, fence } = await acquire(one, 'a', { ttlMs: 10_000 })
    machine.suspendedMs += 10_050
    expect(machine.holderClock().now()).toBeGreaterThan(deadline)
    const next = (await attempt(other, 'a')) as Held
    expect(next.state).toBe('held')
    expect(next.fence).toBeGreaterThan(fence)
  })

  it('expires for a process that cannot detect suspends, once another records one', async () => {
    using files = scratch()
    const machine = new Machine()
    const uptimeUs = () => {
      throw new Error('no uptime here')
    }
    const withoutUptime = new MachineClock({
      monotonicUs: machine.monotonicUs,
      wallMs: machine.wallMs,
      boot: machine.boot,
      uptimeUs,
    })
    const one = open(machine, files.path)
    const other = machine.engine(files.path, { machine: withoutUptime })
    engines.push(other)
    await acquire(one, 'a', { ttlMs: 10_000 })
    expect((await attempt(other, 'a')).state).toBe('absent')
    machine.suspendedMs += 10_050
    await attempt(one, 'b')
    expect((await attempt(other, 'a')).state).toBe('held')
  })

  it('does not expire early if its holder is in a container with its own uptime', async () => {
    using files = scratch()
    const machine = new Machine()
    await machine.clock.advance(600_000)
    const container = new MachineClock({
      monotonicUs: machine.monotonicUs,
      wallMs: machine.wallMs,
      boot: machine.boot,
      uptimeUs: () => machine.uptimeUs() - 600_000_000,
    })
    const one = machine.engine(files.path, { machine: container })
    engines.push(one)
    await acquire(one, 'a', { ttlMs: 10_000 })
    const other = open(machine, files.path)
    expect((await attempt(other, 'a')).state).toBe('absent')
    await machine.clock.advance(9_999)
    expect((await attempt(other, 'a')).state).toBe('absent')
    await machine.clock.advance(1)
    expect((await attempt(other, 'a')).state).toBe('held')
  })

  it('never lasts longer for its holder than for others, despite system suspends', async () => {
    using files = scratch()
    const machine = new Machine()
    const [one, other] = [open(machine, files.path), open(machine, files.path)]
    const [first, second] = [
      queueEntry('a', { ttlMs: 1_000 }),
      queueEntry('a', { grantTtlMs: 1_000 }),
    ]
    await one.acquire({ ...first, wait: true })
    await other.acquire({ ...second, wait: true })
    for (const asleepMs of [30, 40, 300]) machine.suspendedMs += asleepMs
    await one.release(first)
    machine.suspendedMs += 500
    const held = (await other.wait(second, new AbortController().signal)) as Held
    expect(held.deadline - machine.holderClock().now()).toBeLessThanOrEqual(520)
    await machine.clock.advance(held.deadline - machine.holderClock().now() - 1)
    expect((await attempt(one, 'a')).state).toBe('absent')
  })

  it('ends at a reboot, after which fencing tokens keep increasing', async () => {
    using files = scratch()
    const before = new Machine()
    const first = open(before, files.path)
    const { fence } = await acquire(first, 'a', { ttlMs: 600_000 })
    await first.acquire({ ...queueEntry('a'), wait: true })
    const after = new Machine()
    after.boot = 'second boot'
    after.wallOffsetMs -= 86_400_000
    const second = open(after, files.path)
    const next = await acquire(second, 'a')
    expect(next.state).toBe('held')
    expect(next.fence).toBe(fence + 1)
    expect((await second.inspect('a'))?.waiting).toBe(0)
  })

  it('ends at a reboot even if the system has no boot ID', async () => {
    using files = scratch()
    const before = new Machine()
    before.boot = ''
    const first = open(before, files.path)
    await before.clock.advance(5_000)
    await acquire(first, 'a', { ttlMs: 600_000 })
    const after = new Machine()
    after.boot = ''
    await after.clock.advance(100)
    expect((await acquire(open(after, files.path), 'a')).state).toBe('held')
  })

  it('keeps an owned lock over reboots, until it expires by the wall clock', async () => {
    using files = scratch()
    const owned = queueEntry('a', { about: '{"owner":"ann"}', ttlMs: 60_000 })
    const first = open(new Machine(), files.path)
    await first.acquire({ ...owned, wait: false })
    await first.renew([owned])
    const holderAfter = async (elapsedMs: number) => {
      const machine = new Machine()
      machine.boot = `boot after ${elapsedMs} ms`
      machine.wallOffsetMs += elapsedMs
      return (await open(machine, files.path).inspect('a'))?.holders[0]
    }
    expect(await holderAfter(20_000)).toMatchObject({ identity: owned.identity, ttlMs: 40_000 })
    expect(await holderAfter(50_000)).toMatchObject({ identity: owned.identity, ttlMs: 10_000 })
    expect(await holderAfter(60_000)).toBeUndefined()
  })

  it('keeps its minHoldMs across a reboot, measured by the wall clock', async () => {
    using files = scratch()
    const before = new Machine()
    const job = queueEntry('job', { minHoldMs: 60_000 })
    const first = open(before, files.path)
    await first.acquire({ ...job, wait: true })
    await first.release(job)
    await acquire(first, 'other job', { ttlMs: 10_000, minHoldMs: 60_000 })
    const after = new Machine()
    after.boot = 'second boot'
    after.wallOffsetMs += 30_000
    const second = open(after, files.path)
    const free = async () => {
      const names = ['job', 'other job']
      return await Promise.all(names.map(async (name) => (await attempt(second, name)).state))
    }
    expect(await free()).toEqual(['absent', 'absent'])
    await after.clock.advance(29_900)
    expect(await free()).toEqual(['absent', 'absent'])
    await after.clock.advance(200)
    expect(await free()).toEqual(['held', 'held'])
  })

  it('ends its minHoldMs on time if the wall clock is corrected after a reboot', async () => {
    using files = scratch()
    const before = new Machine()
    const first = open(before, files.path)
    const semaphore = { kind: 'semaphore', capacity: 2 } as const
    const jobs = [queueEntry('job'), queueEntry('jobs', { shape: semaphore, permits: 2 })]
    for (const job of jobs) {
      await first.acquire({ ...job, minHoldMs: 60_000, wait: true })
      await first.release({ ...job, minHoldMs: 60_000 })
    }
    const after = new Machine()
    after.boot = 'second boot'
    after.wallOffsetMs -= 3_600_000
    const second = open(after, files.path)
    const next = async () => {
      await after.clock.advance(100)
      const tried = jobs.map(async (job) => {
        const { identity } = queueEntry(job.name)
        return (await second.acquire({ ...job, identity, wait: false })).state
      })
      return await Promise.all(tried)
    }
    expect(await next()).toEqual(['absent', 'absent'])
    after.wallOffsetMs += 3_600_000 + 30_000
    expect(await next()).toEqual(['absent', 'absent'])
    after.wallOffsetMs += 30_000
    expect(await next()).toEqual(['held', 'held'])
  })

  it('ends its minHoldMs on time after a reboot, even if the clock was once ahead', async () => {
    using files = scratch()
    const before = new Machine()
    const first = open(before, files.path)
    const job = queueEntry('job', { minHoldMs: 60_000 })
    before.wallOffsetMs += 86_400_000
    const early = queueEntry('job')
    await first.acquire({ ...early, wait: true })
    await first.release(early)
    before.wallOffsetMs -= 86_400_000
    await first.acquire({ ...job, wait: true })
    await first.release(job)
    const after = new Machine()
    after.boot = 'second boot'
    after.wallOffsetMs += 61_000
    expect((await attempt(open(after, files.path), 'job')).state).toBe('held')
  })

  it('keeps its minHoldMs if the wall clock is set forward', async () => {
    using files = scratch()
    const machine = new Machine()
    const engine = open(machine, files.path)
    const job = queueEntry('job', { minHoldMs: 60_000 })
    await engine.acquire({ ...job, wait: true })
    await engine.release(job)
    machine.wallOffsetMs += 3_600_000
    expect((await attempt(engine, 'job')).state).toBe('absent')
  })

  it('is rejected if a second machine uses the same file', async () => {
    using files = scratch()
    const [here, there] = [new Machine(), new Machine()]
    there.boot = 'boot of another machine'
    const first = open(here, files.path)
    await acquire(first, 'a')
    await acquire(open(there, files.path), 'b')
    for (let again = 0; again < 2; again++) {
      await expect(attempt(first, 'c')).rejects.toThrow(/another machine/)
    }
  })
})

describe('an unused lock', () => {
  it('is pruned incrementally after fenceTtlMs', async () => {
    using files = scratch()
    const machine = new Machine()
    const engine = machine.engine(files.path, { fenceTtlMs: 60_000, random: () => 0 })
    engines.push(engine)
    for (let lock = 0; lock < 20; lock++) await acquire(engine, `old ${lock}`, { ttlMs: 1_000 })
    await machine.clock.advance(61_001)
    for (let lock = 0; lock < 20; lock++) await acquire(engine, `new ${lock}`)
    const { names } = await engine.list({ prefix: '', limit: 100 })
    expect([...names].sort()).toEqual(Array.from({ length: 20 }, (_, lock) => `new ${lock}`).sort())
    expect(await engine.inspect('old 3')).toBeNull()
  })

  it('gets larger fencing tokens after a process with a fast clock has pruned it', async () => {
    using files = scratch()
    const machine = new Machine()
    const engine = open(machine, files.path)
    const ahead = machine.engine(files.path, {
      wallMicros: () => Math.floor(machine.wallMs() * 1000) + 2 * 86_400_000_000,
      random: () => 0,
    })
    engines.push(ahead)
    const { fence } = await acquire(ahead, 'a', { ttlMs: 1_000 })
    await machine.clock.advance(1_001)
    // After a use with the correct clock, it appears days old to the other engine.
    await acquire(engine, 'a', { ttlMs: 1_000 })
    await machine.clock.advance(1_001)
    await acquire(ahead, 'b')
    expect(await engine.inspect('a')).toBeNull()
    expect((await acquire(engine, 'a')).fence).toBeGreaterThan(fence + 1)
  })

  it('is not pruned while it has a holder', async () => {
    using files = scratch()
    const machine = new Machine()
    const engine = machine.engine(files.path, { fenceTtlMs: 60_000, random: () => 0 })
    engines.push(engine)
    const shape = { kind: 'semaphore', capacity: 2 } as const
    await acquire(engine, 'mutex', { ttlMs: 600_000 })
    await acquire(engine, 'semaphore', { ttlMs: 600_000, shape, permits: 2 })
    await machine.clock.advance(61_000)
    await acquire(engine, 'other')
    expect((await attempt(engine, 'mutex')).state).toBe('absent')
    const more = queueEntry('semaphore', { shape })
    expect((await engine.acquire({ ...more, wait: false })).state).toBe('absent')
  })
})
