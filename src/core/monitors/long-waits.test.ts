import type { AcquireOptions, Holdfast } from 'holdfast'
import { webLocks } from 'holdfast/web-locks'
import { describe, expect, it, vi } from 'vitest'
import { sharedRig } from '../../../test/support/callbacks.ts'
import { watch } from '../../../test/support/simulation/rig.ts'
import { sleep } from '../contract/clock.ts'

const MINUTE = 60_000
const FOREVER = { timeoutMs: Number.POSITIVE_INFINITY }
const never = () => new Promise<never>(() => {})

type Call = (holdfast: Holdfast, options?: AcquireOptions) => Promise<unknown>

/** Each hangs once it has the lock "m". */
const CALLS: Record<string, Call> = {
  acquire: (holdfast, options) => holdfast.mutex('m').acquire(options),
  handover: (holdfast, options) => holdfast.mutex('m', { handover: true }).run(never, options),
  semaphore: (holdfast, options) => holdfast.semaphore('m', { capacity: 1 }).run(never, options),
  write: (holdfast, options) => holdfast.readWriteLock('m').write.run(never, options),
  all: (holdfast, options) => holdfast.all(['m', 'n']).run(never, options),
  once: (holdfast, options) => holdfast.once('m', never, options),
  getOrCreate: (holdfast, options) =>
    holdfast.mutex('m').getOrCreate({ get: () => null, create: never }, options),
}

function start() {
  const rig = sharedRig()
  const holder = rig.process({ label: 'worker' }).holdfast
  const { holdfast, engine } = rig.process()
  return { ...rig, holder, holdfast, reads: vi.spyOn(engine, 'inspect') }
}

describe.each(Object.entries(CALLS))('%s behind a hung holder', (_, call) => {
  it.each(['another', 'the same'])('warns once if the holder is in %s process', async (where) => {
    const { clock, holder, holdfast, warnings } = start()
    const waiter = where === 'another' ? holdfast : holder
    watch(call(holder))
    await clock.advance(10)
    for (let count = 0; count < 3; count++) watch(call(waiter))
    await clock.advance(MINUTE - 10)
    expect(warnings).toEqual([])
    await clock.advance(1100)
    const seen = /lock "m".* held by process \d+ on .* \(worker\), with fencing token \d+/
    expect(warnings).toMatchObject([{ code: 'long-wait', seen: expect.stringMatching(seen) }])
    await clock.advance(3 * MINUTE)
    expect(warnings).toHaveLength(1)
  })

  it('stays quiet if the call or the instance sets any timeout', async () => {
    const { clock, process, holder, holdfast, warnings, reads } = start()
    watch(call(holder))
    await clock.advance(10)
    for (const options of [FOREVER, { timeoutMs: 10 * MINUTE }]) {
      for (const each of [holder, holdfast]) watch(call(each, options))
      watch(call(process(options).holdfast))
    }
    await clock.advance(2 * MINUTE)
    expect(warnings).toEqual([])
    expect(reads).not.toHaveBeenCalled()
  })
})

it('warns for an owned lock, unless the call chose to wait', async () => {
  const { clock, holder, holdfast, process, warnings } = start()
  await holder.mutex('m').ownedBy('ann').acquire({ ttlMs: 1e6 })
  watch(holdfast.mutex('m').ownedBy('bob').acquire(FOREVER))
  watch(process(FOREVER).holdfast.mutex('m').ownedBy('cy').acquire())
  await clock.advance(2 * MINUTE)
  expect(warnings).toEqual([])
  watch(holdfast.mutex('m').ownedBy('dee').acquire())
  await clock.advance(MINUTE + 2000)
  expect(warnings).toMatchObject([{ seen: expect.stringContaining('owner "ann"') }])
  expect(warnings[0]?.advice).toMatch(/^Check that the owner still needs the lock, .* ttlMs\./)
})

it('gives the age and call site of the holder, and advises maxHoldMs first', async () => {
  const { clock, holder, holdfast, warnings } = start()
  await holder.mutex('m', { recordCallSite: true }).acquire()
  await clock.advance(MINUTE)
  watch(holdfast.mutex('m').acquire())
  await clock.advance(MINUTE + 2000)
  expect(warnings[0]?.seen).toMatch(/, for 120 s, from .+:\d+:\d+\.$/)
  expect(warnings[0]?.advice).toMatch(/^Check that holder, and limit the hold with maxHoldMs\./)
})

describe('a healthy program logs nothing', () => {
  it('with a long queue that keeps moving, and reads the lock once a minute', async () => {
    const { clock, holdfast, warnings, reads } = start()
    const mutex = holdfast.mutex('m')
    const calls = Array.from({ length: 10 }, () => mutex.run(() => sleep(clock, 55_000)))
    const done = watch(Promise.all(calls))
    await clock.advance(10 * MINUTE)
    expect([done.settled, warnings]).toEqual([true, []])
    expect(reads).toHaveBeenCalledTimes(8)
  })

  it('with a semaphore that keeps moving beside one long holder', async () => {
    const { clock, holdfast, warnings } = start()
    const semaphore = holdfast.semaphore('m', { capacity: 2 })
    await semaphore.acquire()
    for (let count = 0; count < 20; count++) watch(semaphore.run(() => sleep(clock, 10_000)))
    await clock.advance(4 * MINUTE)
    expect(warnings).toEqual([])
  })

  it('with a standby leader', async () => {
    const { clock, holder, holdfast, warnings, reads } = start()
    for (const each of [holder, holdfast]) watch(each.election('m').lead(never))
    watch(holdfast.election('m').campaign())
    for (const each of [holder, holdfast]) watch(webLocks(each).request('leader', never))
    await clock.advance(3 * MINUTE)
    expect(warnings).toEqual([])
    expect(reads).not.toHaveBeenCalled()
  })

  it('with a minimum hold', async () => {
    const { clock, holder, holdfast, warnings } = start()
    await holder.mutex('m', { minHoldMs: 3 * MINUTE }).run(() => {})
    const call = watch(holdfast.mutex('m').run(() => {}))
    await clock.advance(4 * MINUTE)
    expect([call.settled, warnings]).toEqual([true, []])
  })

  it('with a slow getOrCreate or once that no other call waits for', async () => {
    const { clock, holdfast, warnings } = start()
    watch(CALLS['getOrCreate']!(holdfast))
    watch(holdfast.once('key', never))
    await clock.advance(3 * MINUTE)
    expect(warnings).toEqual([])
  })
})

it('warns again about the next holder that hangs', async () => {
  const { clock, holder, holdfast, warnings } = start()
  const first = await holder.mutex('m').acquire()
  for (const each of [holder, holdfast])
    watch(each.mutex('m').acquire(each === holder ? FOREVER : {}))
  await clock.advance(90_000)
  await first.release()
  await clock.advance(2 * MINUTE)
  expect(new Set(warnings.map(({ seen }) => seen)).size).toBe(2)
  expect(warnings).toHaveLength(2)
})

it('reads and reports one of many stuck locks each minute', async () => {
  const { clock, holder, holdfast, warnings, reads } = start()
  for (let index = 0; index < 20; index++) {
    await holder.mutex(`m${index}`).acquire()
    watch(holdfast.mutex(`m${index}`).acquire())
  }
  await clock.advance(3.5 * MINUTE)
  expect(warnings.map(({ seen }) => /"(.*)"/.exec(seen)?.[1])).toEqual(['m0', 'm1', 'm2'])
  expect(reads).toHaveBeenCalledTimes(6)
})

it('recognizes a holder of unknown age at the second read, despite a failed one', async () => {
  const { clock, holder, holdfast, warnings, reads } = start()
  await holder.mutex('m').acquire()
  const state = (await holder.engine.inspect('m'))!
  const foreign = { ...state.holders[0]!, ours: false, identity: '', heldMs: 0 }
  reads.mockResolvedValueOnce(null).mockResolvedValueOnce({ ...state, holders: [foreign] })
  reads.mockRejectedValueOnce(new Error('down')).mockResolvedValue({ ...state, holders: [foreign] })
  watch(holdfast.mutex('m').acquire())
  await clock.advance(3.5 * MINUTE)
  expect([reads.mock.calls.length, warnings]).toEqual([3, []])
  await clock.advance(MINUTE)
  const seen = expect.stringMatching(/a program that does not use Holdfast\.$/)
  expect(warnings).toMatchObject([{ seen }])
})

it('does not warn about a call that ended during the read, and then stops its timer', async () => {
  const { clock, holder, holdfast, warnings, reads } = start()
  const lease = await holder.mutex('m').acquire()
  reads.mockImplementation(async () => {
    const state = await holder.engine.inspect('m')
    await lease.release()
    return await sleep(clock, 100).then(() => state)
  })
  const call = watch(holdfast.mutex('m').run(() => {}))
  await clock.advance(2 * MINUTE)
  expect([call.settled, reads.mock.calls.length, warnings]).toEqual([true, 1, []])
  expect(clock.timers).toBe(0)
})

it('warns of a guarded transaction, whose hold is always about to end', async () => {
  const { clock, holder, holdfast, warnings, reads } = start()
  await holder.mutex('m', { minHoldMs: 10 * MINUTE }).run(() => {})
  reads.mockImplementation(async (name) => {
    const state = (await holder.engine.inspect(name))!
    return { ...state, holders: state.holders.map((each) => ({ ...each, ttlMs: 50 })) }
  })
  watch(holdfast.mutex('m').acquire())
  await clock.advance(MINUTE + 4000)
  expect(warnings).toMatchObject([{ code: 'long-wait', advice: expect.stringContaining('all()') }])
})

it.each([0, 50, 950, 30_000])('stays quiet if a minimum hold has %i ms left', async (leftMs) => {
  const { clock, holdfast, warnings } = start()
  const mutex = holdfast.mutex('m', { minHoldMs: MINUTE + leftMs })
  const calls = watch(Promise.all([1, 2, 3].map((value) => mutex.run(() => value))))
  await clock.advance(4 * MINUTE)
  expect([calls.value, warnings]).toEqual([[1, 2, 3], []])
})
