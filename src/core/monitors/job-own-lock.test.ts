import { type Holdfast } from 'holdfast'
import { runTick, schedule, scheduleEach } from 'holdfast/schedule'
import { describe, expect, it, vi } from 'vitest'
import { sharedRig } from '../../../test/support/callbacks.ts'
import { watch } from '../../../test/support/simulation/rig.ts'
import { sleep } from '../contract/clock.ts'

const NAME = 'report:1'
const everyMs = 1000
const work = () => {}
const RETRIES = { retries: 1, retryDelayMs: 0, onError() {} }

const JOBS: Record<string, (holdfast: Holdfast, job: () => unknown) => unknown> = {
  schedule: (holdfast, job) => schedule(holdfast, NAME, { everyMs, ...RETRIES }, job),
  scheduleEach: (holdfast, job) =>
    scheduleEach(holdfast, 'report', { list: () => [{ id: 1, everyMs }], ...RETRIES }, job),
  runTick: (holdfast, job) => runTick(holdfast, NAME, { everyMs }, job),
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
    const job = async () => {
      await attempt(holdfast)
    }
    start(holdfast, job)
    await clock.advance(3500)
    expect(warnings).toMatchObject([{ code: 'job-own-lock', seen: expect.stringContaining(NAME) }])
    expect((await holdfast.job(NAME))?.failed).toBe(false)
  })

  async function runsAfter(job: (holdfast: Holdfast) => unknown) {
    const { clock, process } = sharedRig()
    const { holdfast } = process()
    watch(Promise.resolve(start(holdfast, () => job(holdfast))))
    await clock.advance(1900)
    return (await holdfast.job(NAME))?.runs
  }

  it.each(Object.entries(TRIES).filter(([name]) => !name.includes('tryAcquire')))(
    'fails without retries if it returns the refusal of %s',
    async (_, attempt) => {
      const runs = await runsAfter(attempt)
      expect(runs?.[0]).toMatchObject({
        outcome: 'failed',
        attempt: 1,
        error: expect.stringMatching(/skipped its work.* own run holds/),
      })
    },
  )

  it('succeeds if it returns a refusal that it has asked for, or that of another lock', async () => {
    const asked = await runsAfter((own) => own.mutex(NAME).tryRun(work, { reentrant: false }))
    const other = await runsAfter((own) => own.mutex('b').run(() => own.mutex('b').tryRun(work)))
    expect([asked?.[0]?.outcome, other?.[0]?.outcome]).toEqual(['succeeded', 'succeeded'])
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
