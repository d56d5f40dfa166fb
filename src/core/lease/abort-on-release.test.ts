import { type Holdfast, type Lease, type LeaseOptions } from 'holdfast'
import { runTick, schedule, scheduleEach } from 'holdfast/schedule'
import { describe, expect, it } from 'vitest'
import { CALLBACKS, sharedRig } from '../../../test/support/callbacks.ts'
import { rig, watch } from '../../../test/support/simulation/rig.ts'
import { sleep } from '../contract/clock.ts'

const ON = { abortOnRelease: true }
const RELEASED = { name: 'LeaseLostError', reason: 'released' }
const everyMs = 10_000

type Call = (holdfast: Holdfast, work: (lease: Lease) => unknown, options: LeaseOptions) => unknown

const CALLS: Record<string, Call> = {
  mutex: (h, work, options) => h.mutex('m', options).run(work),
  run: (h, work, options) => h.mutex('m').run(work, options),
  all: (h, work, options) => h.all(['m', 'n']).run(({ leases }) => work(leases[0]!), options),
  once: (h, work, options) => h.once('m', work, options),
  getOrCreate: (h, create, options) =>
    h.mutex('m').getOrCreate({ get: () => null, create }, options),
  // A failure that reached `lead` would abort the signal too, and lead to another term.
  lead: (h, work, options) =>
    h.election('m').lead(({ lease }) => Promise.resolve(work(lease)).catch(String), options),
  runTick: (h, work, options) =>
    runTick(h, 'm', { everyMs, ...options }, ({ lease }) => work(lease)),
  schedule: (h, work, options) =>
    void schedule(h, 'm', { everyMs, ...options }, ({ lease }) => work(lease)),
  scheduleEach: (h, work, options) =>
    void scheduleEach(h, 'm', { list: () => [{ id: 1, everyMs }], ...options }, ({ lease }) =>
      work(lease),
    ),
}

describe.each(Object.entries(CALLS))('as an option of %s', (_, call) => {
  async function observe(abortOnRelease: boolean, ending: string) {
    const { clock, process, warnings } = sharedRig()
    const { holdfast, events } = process({ ttlMs: 1000, abortOnRelease: !abortOnRelease })
    let signal: AbortSignal | undefined
    const work = async (lease: Lease) => {
      signal ??= lease.signal
      if (ending === 'releases its lease') await lease.release()
      await sleep(clock, 3000)
      if (ending === 'throws') throw new Error('declined')
      return 'done'
    }
    // `runTick` needs a tick, and the engine's clock is a second ahead.
    await clock.advance(everyMs - 1000)
    const outcome = watch(Promise.resolve(call(holdfast, work, { abortOnRelease })))
    await clock.advance(15_000)
    const runs = (await holdfast.jobs()).map((job) => job.runs.map((run) => run.outcome))
    expect([outcome.settled, warnings]).toEqual([true, []])
    return { reason: signal!.reason, outcome, events, runs }
  }

  it.each(['returns', 'throws', 'releases its lease'])(
    'changes only the signal if the callback %s',
    async (ending) => {
      const [on, off] = [await observe(true, ending), await observe(false, ending)]
      expect(on.reason).toMatchObject(RELEASED)
      expect({ ...on, reason: undefined }).toEqual(off)
    },
  )
})

it.each(Object.entries(CALLBACKS))('%s aborts before the next callback starts', async (_, call) => {
  const { clock, process } = rig()
  const signals: AbortSignal[] = []
  const live: number[] = []
  const start = async () =>
    await call(process(ON).holdfast, async ({ signal }) => {
      signals.push(signal)
      live.push(signals.filter(({ aborted }) => !aborted).length)
      await sleep(clock, 10)
      throw new Error('declined')
    })
  for (const delayMs of [5, 50, 2000]) {
    watch(start())
    await clock.advance(delayMs)
  }
  expect(live.slice(0, 2)).toEqual([1, 1])
})

it('applies to each caller of a handover separately', async () => {
  const mutex = rig().process().holdfast.mutex('m', { handover: true })
  const signals: AbortSignal[] = []
  const work = ({ signal }: Lease) => {
    signals.push(signal)
    return signals.map(({ aborted }) => aborted)
  }
  const seen = await Promise.all([ON, {}, ON].map((options) => mutex.run(work, options)))
  expect(seen).toEqual([[false], [true, false], [true, false, false]])
})

it('aborts a signal that is first read after the release', async () => {
  const lease = await rig()
    .process(ON)
    .holdfast.mutex('m')
    .run((held) => held)
  expect(lease.signal.reason).toMatchObject(RELEASED)
})

it('does not abort at the end of a reentrant call', async () => {
  const mutex = rig().process(ON).holdfast.mutex('m')
  const inner = () => mutex.run(({ signal }) => signal, { reentrant: true })
  expect(await mutex.run(async () => (await inner()).aborted)).toBe(false)
})

it('releases once if an abort listener releases too', async () => {
  const { holdfast, events } = rig().process(ON)
  const lease = await holdfast.mutex('m').acquire()
  const nested = new Promise((resolve) => {
    lease.signal.addEventListener('abort', () => resolve(lease.release()))
  })
  expect([await lease.release(), events]).toEqual([true, ['granted: m', 'released: m']])
  expect(await nested).toBe(true)
})

it('renews the other members of all() after a release, until one is lost', async () => {
  const { clock, process } = rig()
  const { holdfast } = process({ ...ON, ttlMs: 1000 })
  const lease = await holdfast.all(['a', holdfast.mutex('b', { maxHoldMs: 5000 }), 'c']).acquire()
  await lease.leases[0]!.release()
  const timedOut = watch(holdfast.all(['a', 'c']).acquire({ timeoutMs: 100 }))
  await clock.advance(4000)
  expect(lease.signal.reason).toMatchObject(RELEASED)
  expect(timedOut.error).toMatchObject({ name: 'AcquireTimeoutError' })
  expect(lease.leases.map(({ state }) => state)).toEqual(['released', 'held', 'held'])
  await clock.advance(4000)
  expect(lease.leases.map(({ state }) => state)).toEqual(['released', 'lost', 'lost'])
})

it('keeps the reason of close', async () => {
  const { holdfast } = rig().process(ON)
  const { signal } = await holdfast.mutex('read').acquire()
  const unread = await holdfast.mutex('unread').acquire()
  await holdfast.close()
  expect([signal.reason.code, unread.signal.reason.code]).toEqual(Array(2).fill('HOLDFAST_CLOSED'))
})

it('must be a boolean', () => {
  expect(() => rig().process({ abortOnRelease: 'true' as never })).toThrow('abortOnRelease must be')
})

it('names the option in the reason of the abort', async () => {
  const mutex = rig().process().holdfast.mutex('m')
  const readEarly = await mutex.run(({ signal }) => signal, ON)
  const readLate = (await mutex.run((lease) => lease, ON)).signal
  for (const { reason } of [readEarly, readLate]) expect(reason.message).toContain('abortOnRelease')
})
