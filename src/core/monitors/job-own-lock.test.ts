import { type Holdfast, oncePer } from 'holdfast'
import { runTick, schedule, scheduleEach } from 'holdfast/schedule'
import { describe, expect, it, vi } from 'vitest'
import { sharedRig } from '../../../test/support/callbacks.ts'
import { watch } from '../../../test/support/simulation/rig.ts'
import { sleep } from '../contract/clock.ts'

const NAME = 'report:1'
const everyMs = 1000
const work = () => {}

const JOBS: Record<string, (holdfast: Holdfast, job: () => unknown) => unknown> = {
  schedule: (holdfast, job) => schedule(holdfast, NAME, { everyMs }, job),
  scheduleEach: (holdfast, job) =>
    scheduleEach(holdfast, 'report', { list: () => [{ id: 1, everyMs }] }, job),
  runTick: (holdfast, job) => runTick(holdfast, NAME, { everyMs }, job),
  oncePer: (holdfast, job) => oncePer(holdfast.mutex(NAME), 60_000, job),
}

const TRIES: Record<string, (holdfast: Holdfast) => unknown> = {
  tryRun: (holdfast) => holdfast.mutex(NAME).tryRun(work),
  'tryRun and a timeout': (holdfast) => holdfast.mutex(NAME).tryRun(work, { timeoutMs: 50 }),
  'tryRun and handover': (holdfast) => holdfast.mutex(NAME, { handover: true }).tryRun(work),
  tryAcquire: (holdfast) => holdfast.mutex(NAME).tryAcquire(),
  'all().tryRun': (holdfast) => holdfast.all(['other', NAME]).tryRun(work),
  'all().tryAcquire': (holdfast) => holdfast.all(['other', NAME]).tryAcquire(),
}

describe.each(Object.entries(JOBS))('a job of %s', (_, start) => {
  it.each(Object.entries(TRIES))('warns once if it tries its lock with %s', async (_, attempt) => {
    const { clock, process, warnings } = sharedRig()
    const { holdfast } = process()
    start(holdfast, () => attempt(holdfast))
    await clock.advance(3500)
    expect(warnings).toMatchObject([{ code: 'job-own-lock', seen: expect.stringContaining(NAME) }])
  })

  it('is quiet if it sets reentrant, or if another lease refuses it', async () => {
    const { clock, process, warnings } = sharedRig()
    const { holdfast } = process()
    const [own, inner] = [holdfast.mutex(NAME), holdfast.mutex('inner')]
    const namesake = process({ namespace: 'other' }).holdfast.mutex(NAME)
    await namesake.acquire()
    const job = vi.fn(async () => [
      (await own.tryRun(work, { reentrant: true })).ran,
      (await own.tryRun(work, { reentrant: false })).ran,
      await namesake.tryAcquire(),
      await inner.run(() => inner.tryAcquire()),
    ])
    start(holdfast, job)
    await clock.advance(1500)
    expect(job).toHaveResolvedWith([true, false, null, null])
    expect(warnings).toEqual([])
  })
})

it('is quiet if a request tries the lock of a running job', async () => {
  const { clock, process, warnings } = sharedRig()
  const { holdfast } = process()
  schedule(holdfast, NAME, { everyMs }, () => sleep(clock, 800))
  await clock.advance(1500)
  const request = watch(holdfast.mutex(NAME).tryAcquire())
  await clock.advance(10)
  expect([request.value, warnings]).toEqual([null, []])
})
