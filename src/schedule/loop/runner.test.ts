import { beforeEach, expect, it, vi } from 'vitest'
import { JobCluster, records } from '../../../test/support/jobs.ts'
import { FixedSource } from '../fixed/fixed-source.ts'
import { scheduleSettings } from '../options/options.ts'
import { Runner } from './runner.ts'

/** The loop of a job that is due after a minute, and whose rests end only when the test says so. */
function startLoop() {
  const cluster = new JobCluster()
  const holdfast = cluster.machine({ plan: [{ delayMs: 10 }] })
  const mutex = holdfast.mutex('job')
  const events: string[] = []
  const state = () => ({ scheduledAt: 0 })
  const runner = new Runner(mutex, {
    job: () => events.push('run'),
    source: new FixedSource(mutex, scheduleSettings({ everyMs: 60_000 }), { state }),
    cadence: {
      priority: 'normal',
      rereadsSoon: true,
      readsAfterSuccess: true,
      holdMs: () => 0,
      endStep: () => events.push('step'),
      startRest: ({ reason }) => events.push(reason),
      endRest: () => events.push('woken'),
    },
    reporter: { onDuplicate() {}, onRunFailure() {}, onStepFailure: () => events.push('error') },
  })
  const stopped = new AbortController()
  runner.start(stopped.signal)
  return { clock: cluster.clock, holdfast, runner, events, stopped }
}

let loop: ReturnType<typeof startLoop>
beforeEach(() => {
  loop = startLoop()
})

it('takes another step without a rest if it is woken during one', async () => {
  await loop.clock.advance(15)
  loop.runner.wake()
  await loop.clock.advance(1000)
  expect(loop.events).toEqual(['step', 'step', 'not due'])
})

it('takes one step, however often it is woken during a rest', async () => {
  await loop.clock.advance(1000)
  loop.runner.wake()
  loop.runner.wake()
  await loop.clock.advance(1000)
  expect(loop.events).toEqual(['step', 'not due', 'woken', 'step', 'not due'])
})

it('cannot be woken once it has been stopped, even if its signal has not aborted', async () => {
  await loop.clock.advance(1000)
  const stopping = loop.runner.stop()
  loop.runner.wake()
  await loop.clock.advance(1000)
  await stopping
  expect(loop.events).toEqual(['step', 'not due', 'woken'])
})

it('reports a failed step, and rests for the outage', async () => {
  vi.spyOn(records(loop.holdfast), 'read').mockRejectedValue(new Error('down'))
  await loop.clock.advance(1000)
  expect(loop.events).toEqual(['error', 'step', 'outage'])
})

it('neither rests nor reports an error if its signal aborts during a failing step', async () => {
  vi.spyOn(records(loop.holdfast), 'read').mockImplementation(() => {
    loop.stopped.abort()
    return Promise.reject(new Error('down'))
  })
  await loop.clock.advance(1000)
  expect(loop.events).toEqual(['step'])
})
