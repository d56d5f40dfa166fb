import type { Engine, Holdfast } from 'holdfast'
import { runTick, schedule, scheduleEach } from 'holdfast/schedule'
import { beforeEach, describe, expect, it } from 'vitest'
import { declareShared } from '../../../test/support/callbacks.ts'
import { JobCluster, records, warningsOf } from '../../../test/support/jobs/jobs.ts'
import { watch } from '../../../test/support/simulation/rig.ts'

const HOUR_MS = 3_600_000
const HOURLY = { everyMs: HOUR_MS, retries: 2, retryDelayMs: 0, onError: () => {} }

let cluster: JobCluster
let warnings: string[]
let attempts: number[]
let firstRun: (signal: AbortSignal) => unknown
let isPaused: boolean

const seconds = () => (cluster.clock.now() - HOUR_MS) / 1000
const until = (time: number) => cluster.clock.advance((time - seconds()) * 1000)

async function job({ attempt, signal }: { attempt: number; signal: AbortSignal }): Promise<void> {
  if (attempts.push(attempt) === 1) await firstRun(signal)
}

function machine(): Holdfast {
  const holdfast = warningsOf(cluster.machine(), warnings)
  declareShared(holdfast.engine)
  const acquire = holdfast.engine.acquire.bind(holdfast.engine)
  const inspect = holdfast.engine.inspect.bind(holdfast.engine)
  const mark = <T>(reply: T): T =>
    isPaused ? { ...reply, recovery: { remainingMs: 1000, scope: 'server' } } : reply
  Object.assign(holdfast.engine, {
    acquire: async (claim) => mark(await acquire(claim)),
    inspect: async (name) => mark(await inspect(name)),
  } satisfies Partial<Engine>)
  return holdfast
}

/** Ends the run's lease at 2 s, and grants nothing until the returned function is called. */
async function restart(): Promise<() => Promise<unknown>> {
  await until(2)
  const pause = cluster.observer.mutex('job:a').acquire()
  await until(2.1)
  await cluster.observer.forceRelease('job:a')
  await until(2.2)
  isPaused = true
  return async () => {
    isPaused = false
    await (await pause).release()
  }
}

const STARTS = {
  schedule: (holdfast: Holdfast) => schedule(holdfast, 'job:a', HOURLY, job),
  scheduleEach: (holdfast: Holdfast) => {
    const { everyMs, ...options } = HOURLY
    return scheduleEach(holdfast, 'job', { ...options, list: () => [{ id: 'a', everyMs }] }, job)
  },
  runTick: (holdfast: Holdfast) => watch(runTick(holdfast, 'job:a', { everyMs: HOUR_MS }, job)),
}

beforeEach(async () => {
  cluster = new JobCluster()
  warnings = []
  attempts = []
  isPaused = false
  firstRun = () => cluster.work(2500)
  await until(-10)
})

describe.each(Object.entries(STARTS))(
  'a run of %s that ends in a recovery pause',
  (kind, start) => {
    async function outcomesAfterPause(): Promise<string[]> {
      if (kind === 'runTick') await until(0)
      start(machine())
      await until(1)
      for (let count = 0; count < 5; count++) start(machine())
      const endPause = await restart()
      await until(12)
      await endPause()
      const seen = new Set<string>()
      for (let step = 0; step < 100; step++) {
        const { outcome, returned } = (await cluster.report()).runs.at(-1)!
        seen.add(returned ? 'returned' : outcome)
        await cluster.clock.advance(50)
      }
      seen.delete('running')
      return [...seen]
    }

    it('stores its success before anything else gets the mutex', async () => {
      expect(await outcomesAfterPause()).toEqual(['succeeded'])
      expect(attempts).toEqual([1])
      expect(warnings.filter((text) => !text.startsWith('recovering:'))).toEqual([])
      expect(await cluster.observer.inspect('job:a')).toBeNull()
    })

    it('is never reported as cut short if it returned after the loss', async () => {
      firstRun = () => cluster.work(8000)
      expect(await outcomesAfterPause()).toEqual(['returned'])
    })
  },
)

it('does not delay stop', async () => {
  const handle = STARTS.schedule(machine())
  await restart()
  await until(6)
  const stopped = watch(handle.stop())
  await until(6.1)
  expect(stopped.settled).toBe(true)
  expect((await cluster.observer.inspect('job:a'))?.waiting).toBe(0)
})

it('does not delay a call of runTick whose job has stopped at its signal', async () => {
  firstRun = (signal) => cluster.work(1e9, signal)
  await until(0)
  const call = STARTS.runTick(machine())
  await restart()
  await until(8)
  expect(call.error).toMatchObject({ code: 'HOLDFAST_LEASE_LOST' })
})

it('gives up if the mutex stays unavailable', async () => {
  await until(0)
  const call = STARTS.runTick(machine())
  await restart()
  await until(75)
  expect(call.value).toMatchObject({ ran: true })
})

describe('a call of runTick whose outcome is still not stored at the next tick', () => {
  /** The server is down from 2 s to 7 s, the job returns at 2.5 s, and the next tick is at 5 s. */
  async function callThroughOutage() {
    const holdfast = machine()
    const engineRecords = records(holdfast)
    const write = engineRecords.write.bind(engineRecords)
    engineRecords.write = async (...args) => {
      if (seconds() > 2 && seconds() < 7) await cluster.work((7 - seconds()) * 1000)
      return await write(...args)
    }
    await until(0)
    const call = watch(runTick(holdfast, 'job:a', { everyMs: 5000, ttlMs: 60_000 }, job))
    return { call, endPause: await restart() }
  }

  it('stores it after the pause, and leaves that tick to its own call', async () => {
    const { call, endPause } = await callThroughOutage()
    await until(9)
    await endPause()
    await until(9.5)
    expect(call.value).toMatchObject({ ran: true })
    expect(await cluster.runs()).toEqual([`${HOUR_MS}/1 succeeded`])
  })

  it('does not wait for another holder without a pause', async () => {
    const { call } = await callThroughOutage()
    isPaused = false
    await until(8)
    expect(call.value).toMatchObject({ ran: true })
  })
})
