import { runTick } from 'holdfast/schedule'
import { expect, it, vi } from 'vitest'
import { rig, watch } from '../../../test/support/simulation/rig.ts'
import { schedule } from '../../schedule/index.ts'
import { UnsupportedError } from '../contract/errors.ts'
import type { StatusOptions } from '../options/options.ts'

function setUp() {
  const { clock, process } = rig()
  const { holdfast, engine } = process()
  const problems = async (options?: StatusOptions) =>
    (await holdfast.status(options)).problems.map(({ type, names }) => [type, ...names].join(' '))
  const queue = async (name: string) => {
    await holdfast.mutex(name).acquire()
    watch(holdfast.mutex(name).acquire())
  }
  return { clock, holdfast, engine, problems, queue }
}

it('lists deadlocks and long waits once each, and never an election', async () => {
  const { clock, holdfast, problems, queue } = setUp()
  for (const _ of [1, 2]) watch(holdfast.election('leader').campaign())
  await queue('hung')
  watch(holdfast.mutex('self').run(() => holdfast.mutex('self').acquire()))
  await clock.advance(9999)
  expect(await problems()).toEqual(['deadlock self'])
  expect(await problems({ longWaitMs: 5000 })).toEqual(['deadlock self', 'long-wait hung'])
  await clock.advance(1)
  expect(await problems()).toEqual(['deadlock self', 'long-wait hung'])
})

it('uses the latest grant if the engine reports no waiting times', async () => {
  const { clock, holdfast, engine, problems, queue } = setUp()
  const inspect = engine.inspect.bind(engine)
  engine.inspect = async (name) => ({
    ...(await inspect(name))!,
    ...(name === 'handoff' && { holders: [] }),
  })
  const pool = holdfast.semaphore('pool', { capacity: 2 })
  await Promise.all([pool.acquire(), queue('hung'), queue('handoff')])
  await clock.advance(5000)
  for (const _ of [1, 2]) watch(pool.acquire())
  await clock.advance(5000)
  expect(await problems()).toEqual(['long-wait hung'])
})

it('lists a recovery pause instead of the waits that it causes', async () => {
  const { engine, problems, queue } = setUp()
  await queue('a')
  const inspect = engine.inspect.bind(engine)
  const recovery = { scope: 'lock', remainingMs: 1 } as const
  engine.inspect = async (name) => ({ ...(await inspect(name))!, recovery })
  expect(await problems({ longWaitMs: 0 })).toEqual(['recovery'])
})

it('lists failed, interrupted and overdue jobs', async () => {
  const { clock, holdfast, problems } = setUp()
  const run = (name: string, job: () => unknown) =>
    watch(runTick(holdfast, name, { everyMs: 1000 }, job))
  run('failing', () => Promise.reject(new Error('full')))
  run('killed', () => new Promise(() => {}))
  run('late', () => {})
  await clock.advance(5000)
  await holdfast.forceRelease('killed')
  const failures = ['job-failed failing', 'job-interrupted killed']
  expect(await problems()).toEqual(failures)
  expect(await problems({ graceMs: 0 })).toEqual([...failures, 'job-overdue late'])
})

it('does not list a paused job, even if it has failed', async () => {
  const { clock, holdfast, problems } = setUp()
  const timing = { everyMs: 1000, onError() {} }
  const handle = schedule(holdfast, 'a', timing, () => Promise.reject(new Error('full')))
  await clock.advance(1500)
  expect(await problems()).toEqual(['job-failed a'])
  await holdfast.pauseJob('a')
  expect(await problems()).toEqual([])
  await handle.stop()
})

it('lists unreadable jobs, unless the engine cannot store any', async () => {
  const { engine, problems } = setUp()
  const list = vi.spyOn(engine.records!, 'list').mockRejectedValue(new Error('denied'))
  expect(await problems()).toEqual(['jobs-unreadable'])
  list.mockRejectedValue(new UnsupportedError('no records'))
  expect(await problems()).toEqual([])
})

it.each(['longWaitMs', 'graceMs'])('rejects a negative %s', async (option) => {
  await expect(setUp().holdfast.status({ [option]: -1 })).rejects.toThrow(option)
})
