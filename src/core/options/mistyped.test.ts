/** A mistyped option would get the default, so every call refuses it before it uses the engine. */
import { type Holdfast } from 'holdfast'
import { runTick, schedule, scheduleEach } from 'holdfast/schedule'
import { expect, it, vi } from 'vitest'
import { sharedRig } from '../../../test/support/callbacks.ts'

type Call = (holdfast: Holdfast, options: object, work: () => void) => unknown

const WAITING: Record<string, Call> = {
  mutex: (holdfast, options) => holdfast.mutex('m', options),
  semaphore: (holdfast, options) => holdfast.semaphore('m', { capacity: 2, ...options }),
  readWriteLock: (holdfast, options) => holdfast.readWriteLock('m', options),
  all: (holdfast, options) => holdfast.all(['m', 'n'], options),
  acquire: (holdfast, options) => holdfast.mutex('m').acquire(options),
  run: (holdfast, options, work) => holdfast.mutex('m').run(work, options),
  tryRun: (holdfast, options, work) => holdfast.mutex('m').tryRun(work, options),
  'all.run': (holdfast, options, work) => holdfast.all(['m', 'n']).run(work, options),
  'all.tryRun': (holdfast, options, work) => holdfast.all(['m', 'n']).tryRun(work, options),
  once: (holdfast, options, work) => holdfast.once('m', work, options),
  getOrCreate: (holdfast, options, create) =>
    holdfast.mutex('m').getOrCreate({ get: () => null, create }, options),
  campaign: (holdfast, options) => holdfast.election('m').campaign(options),
  'an owned acquire': (holdfast, options) => holdfast.mutex('m').ownedBy('ann').acquire(options),
  runTick: (holdfast, options, work) => runTick(holdfast, 'm', { everyMs: 1000, ...options }, work),
}

const CALLS: Record<string, Call> = {
  ...WAITING,
  tryAcquire: (holdfast, options) => holdfast.mutex('m').tryAcquire(options),
  lead: (holdfast, options, work) => holdfast.election('m').lead(work, options),
  schedule: (holdfast, options, work) =>
    schedule(holdfast, 'm', { everyMs: 1000, ...options }, work),
  scheduleEach: (holdfast, options, work) =>
    scheduleEach(holdfast, 'm', { list: () => [{ id: 1, everyMs: 1000 }], ...options }, work),
}

async function expectRefusal(call: Call, options: object, advice: string): Promise<void> {
  const { clock, process, store } = sharedRig()
  const { holdfast } = process()
  const work = vi.fn()
  await expect(async () => await call(holdfast, options, work)).rejects.toThrow(advice)
  await clock.advance(3000)
  expect(work).not.toHaveBeenCalled()
  expect([store.size.locks, await holdfast.jobs(), await holdfast.inspectResult('m')]).toEqual([
    0,
    [],
    null,
  ])
}

it.each(Object.entries(CALLS))('%s refuses ttl', (_, call) =>
  expectRefusal(call, { ttl: 60_000 }, 'Did you mean ttlMs'),
)

it.each(Object.entries(WAITING))('%s refuses timeout', (_, call) =>
  expectRefusal(call, { timeout: 0 }, 'Did you mean timeoutMs'),
)

it('a semaphore refuses weight', () =>
  expectRefusal(
    (holdfast, options, work) => holdfast.semaphore('m', { capacity: 2 }).run(work, options),
    { weight: 2 },
    'Did you mean permits?',
  ))

it('a schedule refuses tz', () =>
  expectRefusal(
    (holdfast, options, work) => schedule(holdfast, 'm', { cron: '* * * * * *', ...options }, work),
    { tz: 'Europe/Berlin' },
    'Did you mean timezone?',
  ))

it('forceRelease refuses fence, and removes no holder', async () => {
  const { holdfast } = sharedRig().process()
  await holdfast.mutex('m').acquire()
  await expect(holdfast.forceRelease('m', { fence: 1 } as object)).rejects.toThrow('only?')
  expect(await holdfast.inspect('m')).not.toBeNull()
})

it.each([
  ['beside the option that it resembles', { timeout: 30, timeoutMs: 0 }],
  ['without a value', { timeout: undefined }],
  ["in a job's context, where it is no duration", { lease: {}, signal: undefined }],
])('accepts an unknown name %s', async (_, options) => {
  const mutex = sharedRig().process().holdfast.mutex('m')
  expect(await mutex.run(() => 1, options as object)).toBe(1)
  expect(await mutex.tryRun(() => 1, options as object)).toMatchObject({ ran: true })
})
