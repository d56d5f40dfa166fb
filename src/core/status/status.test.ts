import { schedule } from 'holdfast/schedule'
import { expect, it, vi } from 'vitest'
import { rig, watch } from '../../../test/support/simulation/rig.ts'
import { parseWaitInfo } from '../contract/deadlock.ts'

function setUp() {
  const { clock, process } = rig()
  const { holdfast, engine } = process()
  const nest = async (outer: string, inner: string) => {
    watch(holdfast.mutex(outer).run(() => holdfast.mutex(inner).acquire()))
    await clock.advance(100)
  }
  return { clock, holdfast, engine, nest }
}

it('follows chains of waits to their root blocker, longest wait first', async () => {
  const { holdfast, nest } = setUp()
  await holdfast.mutex('hung').acquire({ label: 'export' })
  await nest('b', 'hung')
  await nest('a', 'b')
  await nest('self', 'self')
  await nest('x', 'self')
  await nest('y', 'x')
  const { contended, edges, deadlocks } = await holdfast.status()
  const hung = { type: 'holder', lock: 'hung', holder: { about: { label: 'export' } } }
  expect(contended).toMatchObject([
    { name: 'hung', longestWaitMs: 500, rootBlocker: hung },
    { name: 'b', longestWaitMs: 400, rootBlocker: hung },
    { name: 'self', waiting: 2, rootBlocker: { type: 'deadlock', lock: 'self' } },
    { name: 'x', rootBlocker: { type: 'deadlock', lock: 'self' } },
  ])
  expect(edges).toContainEqual(expect.objectContaining({ lock: 'a', waitsFor: 'b' }))
  expect(deadlocks).toMatchObject([{ locks: ['self'], participants: [{ holds: ['self'] }] }])
  expect(await holdfast.deadlocksOf(['self', 'unused'])).toEqual(deadlocks)
  expect(await holdfast.deadlocks({ prefix: 'hung' })).toEqual([])
})

it('names the oldest holder or a recovery pause as root blocker, if any', async () => {
  const { clock, holdfast, engine } = setUp()
  const locks = ['a', 'b', 'c'].map((name) => holdfast.semaphore(name, { capacity: 2 }))
  for (const label of ['old', 'new', 'waiter']) {
    for (const lock of locks) watch(lock.acquire({ label }))
    await clock.advance(10)
  }
  const inspect = engine.inspect.bind(engine)
  vi.spyOn(engine, 'inspect').mockImplementation(async (name) => ({
    ...(await inspect(name))!,
    ...(name !== 'a' && { holders: [] }),
    ...(name === 'b' && { recovery: { scope: 'lock', remainingMs: 1 } as const }),
  }))
  expect((await holdfast.status()).contended.map(({ rootBlocker }) => rootBlocker)).toMatchObject([
    { holder: { about: { label: 'old' } } },
    { type: 'recovery', lock: 'b' },
    null,
  ])
})

it('reports jobs and locks that could not be read', async () => {
  const { clock, holdfast, engine } = setUp()
  vi.spyOn(engine.records!, 'list').mockRejectedValue(new Error('denied'))
  expect(await holdfast.status()).toMatchObject({ jobs: [], jobsError: 'denied' })
  vi.spyOn(engine, 'list').mockRejectedValue(new Error('denied'))
  const diagnosis = watch(holdfast.diagnose())
  await clock.advance(6000)
  expect(diagnosis.value?.map(({ seen }) => seen)).toContain('The locks could not be read: denied')
})

it('lists the pauses of forgotten jobs under its prefix', async () => {
  const { clock, holdfast } = setUp()
  for (const name of ['a:gone', 'a:kept', 'a:resumed', 'b:gone']) {
    const job = schedule(holdfast, name, { manual: true }, () => {})
    watch(holdfast.pauseJob(name))
    await clock.advance(1000)
    await job.stop()
    if (name !== 'a:kept') await holdfast.forgetJob(name)
  }
  watch(holdfast.resumeJob('a:resumed'))
  await clock.advance(3000)
  expect((await holdfast.status({ prefix: 'a:' })).forgottenPauses).toEqual([
    { name: 'a:gone', ageMs: expect.closeTo(7000, -3) },
  ])
})

it('rejects if it is cancelled or closed', async () => {
  const { holdfast } = setUp()
  await expect(holdfast.status({ signal: AbortSignal.abort('stop') })).rejects.toBe('stop')
  await holdfast.close()
  await expect(holdfast.deadlocks()).rejects.toMatchObject({ code: 'HOLDFAST_CLOSED' })
})

it.each(['', '{"pid":1}', '{"holds":', '{"holds":3}', '{"holds":[null]}', '{"holds":[[1,2]]}'])(
  'finds no leases in the owner info %j',
  (about) => expect(parseWaitInfo(about).holds ?? []).toEqual([]),
)
