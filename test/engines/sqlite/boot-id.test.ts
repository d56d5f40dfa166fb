// Invariant: only proof of a reboot ends a lease, and a minimum hold ends on time even without it.
// All engines share this process, so none can be found dead, as if its PID had been reused.
import { queueEntry } from 'holdfast/testing'
import { describe, expect, it, onTestFinished } from 'vitest'
import type { Engine } from '../../../src/core/contract/engine.ts'
import { loadBinding } from '../../../src/engines/sqlite/driver/binding.ts'
import { MachineClock } from '../../../src/engines/sqlite/platform/machine-clock.ts'
import { lockInspector } from '../../../src/engines/sqlite/read-only/locks.ts'
import { resetAfterBoot } from '../../../src/engines/sqlite/storage/boot.ts'
import { Machine, scratch } from './support.ts'

const MINUTE = 60_000
const HOUR = 60 * MINUTE
const SEMAPHORE = { kind: 'semaphore', capacity: 2 } as const

type BootId = 'readable' | 'hidden'
const PAIRS: [BootId, BootId][] = [
  ['readable', 'hidden'],
  ['hidden', 'readable'],
  ['hidden', 'hidden'],
]

function clockOf(machine: Machine, bootId: BootId): MachineClock {
  const { monotonicUs, uptimeUs, wallMs, boot } = machine
  return new MachineClock({ monotonicUs, uptimeUs, wallMs, boot: bootId === 'hidden' ? '' : boot })
}

function open(machine: Machine, path: string, bootId: BootId): Engine {
  const engine = machine.engine(path, { machine: clockOf(machine, bootId) })
  onTestFinished(() => engine.close())
  return engine
}

/** The machine `afterMs` later, when it has been up again for `upMs`. */
async function reboot(before: Machine, afterMs: number, upMs: number): Promise<Machine> {
  const after = new Machine()
  after.boot = `after ${before.boot}`
  await after.clock.advance(upMs)
  after.wallOffsetMs += before.wallMs() + afterMs - after.wallMs()
  return after
}

const attempt = async (engine: Engine, ...args: Parameters<typeof queueEntry>) =>
  (await engine.acquire({ ...queueEntry(...args), wait: false })).state

describe.each(PAIRS)('with a boot ID that is first %s and then %s', (first, second) => {
  it.each([0, -24 * HOUR, 24 * HOUR])('leases survive a wall clock step of %d ms', async (ms) => {
    using files = scratch()
    const machine = new Machine()
    const holder = open(machine, files.path, first)
    const lease = queueEntry('a', { ttlMs: MINUTE, minHoldMs: 1 })
    const owned = queueEntry('b', { ttlMs: MINUTE, about: '{"owner":"ann"}' })
    for (const entry of [lease, owned]) await holder.acquire({ ...entry, wait: false })
    await holder.renew([owned])
    machine.wallOffsetMs += ms
    await machine.clock.advance(MINUTE - 1)
    for (const bootId of [second, first]) {
      const other = open(machine, files.path, bootId)
      expect([await attempt(other, 'a'), await attempt(other, 'b')]).toEqual(['absent', 'absent'])
    }
    expect(await holder.release(lease)).toBe(true)
    expect(await attempt(holder, 'a')).toBe('held')
  })

  it('a reboot frees a lock that was renewed for days', async () => {
    using files = scratch()
    const before = new Machine()
    const holder = open(before, files.path, first)
    const lease = queueEntry('a', { ttlMs: 48 * HOUR })
    await holder.acquire({ ...lease, wait: false })
    await before.clock.advance(47 * HOUR)
    await holder.renew([lease])
    const after = await reboot(before, HOUR, MINUTE)
    expect(await attempt(open(after, files.path, second), 'a')).toBe('held')
  })

  it('minimum holds end on time after a reboot that the uptime does not show', async () => {
    using files = scratch()
    const before = new Machine()
    await before.clock.advance(HOUR)
    const engine = open(before, files.path, first)
    const minHoldMs = 12 * HOUR
    const jobs = [
      queueEntry('released', { minHoldMs }),
      queueEntry('interrupted', { minHoldMs, ttlMs: MINUTE }),
      queueEntry('permits', { minHoldMs, ttlMs: MINUTE, shape: SEMAPHORE, permits: 2 }),
    ] as const
    for (const job of jobs) await engine.acquire({ ...job, wait: false })
    await engine.release(jobs[0])
    const after = await reboot(before, minHoldMs - 1000, 2 * HOUR)
    // Each engine that opens the file checks the holds again.
    const states = async () => {
      const next = open(after, files.path, second)
      return await Promise.all(jobs.map(({ name, shape }) => attempt(next, name, { shape })))
    }
    expect(await states()).toEqual(['absent', 'absent', 'absent'])
    await after.clock.advance(999)
    expect(await states()).toEqual(['absent', 'absent', 'absent'])
    await after.clock.advance(1)
    expect(await states()).toEqual(['held', 'held', 'held'])
  })
})

it('keeps the lease of an engine that could not notice a reboot, and ends older ones', async () => {
  using files = scratch()
  const before = new Machine()
  await attempt(open(before, files.path, 'readable'), 'old', { ttlMs: 24 * HOUR })
  const after = await reboot(before, 2 * HOUR, HOUR)
  const holder = open(after, files.path, 'hidden')
  expect(await attempt(holder, 'new')).toBe('held')
  const other = open(after, files.path, 'readable')
  expect([await attempt(other, 'new'), await attempt(other, 'old')]).toEqual(['absent', 'held'])
  expect(await attempt(holder, 'another')).toBe('held')
})

it('shows a read-only client the same holds after a reboot without a boot ID', async () => {
  using files = scratch()
  const before = new Machine()
  const engine = open(before, files.path, 'hidden')
  await attempt(engine, 'ended', { ttlMs: MINUTE, minHoldMs: 12 * HOUR })
  await attempt(engine, 'lasting', { ttlMs: MINUTE, minHoldMs: 13 * HOUR })
  const after = await reboot(before, 12 * HOUR, HOUR)
  const connection = loadBinding()(files.path)
  onTestFinished(() => connection.close())
  const inspect = lockInspector(connection, clockOf(after, 'hidden'), after.wallMs() * 1000)
  expect(inspect('ended')).toBeNull()
  expect(inspect('lasting')).not.toBeNull()
})

it.each<BootId>(['readable', 'hidden'])(
  'grants nothing after 0.3.0 has reset the file under an engine whose boot ID is %s',
  async (bootId) => {
    using files = scratch()
    const machine = new Machine()
    await attempt(open(machine, files.path, 'readable'), 'first')
    const engine = open(machine, files.path, bootId)
    await attempt(engine, 'a')
    const connection = loadBinding()(files.path)
    resetAfterBoot(connection, clockOf(machine, 'hidden'), machine.wallMs() * 1000)
    connection.close()
    await expect(attempt(engine, 'b')).rejects.toThrow(/was reset by another process/)
  },
)
