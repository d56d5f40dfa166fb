// One `describe` for each rule of "The decision table of a call" in docs/internals/scheduler.md.
import { type JobRunContext, type RunTickOptions, runTick } from 'holdfast/schedule'
import { beforeEach, describe, expect, it } from 'vitest'
import { historyOf, runOf } from '../../../test/support/jobs/job-history.ts'
import { JobCluster, records } from '../../../test/support/jobs/jobs.ts'
import { watch } from '../../../test/support/simulation/rig.ts'
import type { JobRun } from '../../core/jobs/history.ts'

const at = (time: string) => Date.parse(`1970-01-01T${time}Z`)
const skip = (time: string, reason: string) => ({ from: at(time), to: at(time), reason })

const MINUTE = 60_000

let cluster: JobCluster
/** As "08:00" for a tick, "08:00 #2" for a further attempt, or "request". */
let started: string[]
/** What the next runs do. Later ones succeed at once. */
let behaviors: (() => unknown)[]

const until = (time: string) => cluster.clock.advance(at(time) - cluster.clock.now())
const lasting = (seconds: number) => () => cluster.work(seconds * 1000)
const failing = () => Promise.reject(new Error('no disk'))
const skipped = async () => (await cluster.report()).skipped

function job({ tick, attempt, manual }: JobRunContext): unknown {
  const name = manual && attempt === 1 ? 'request' : tick.toISOString().slice(11, 16)
  started.push(attempt === 1 ? name : `${name} #${attempt}`)
  return behaviors.shift()?.()
}

/** Calls a minutely job. The result reads as "pending", "ran", a reason or an error's message. */
async function callAt(time: string, options: RunTickOptions = {}, holdfast = cluster.machine()) {
  await until(time)
  const call = watch(runTick(holdfast, 'job', { everyMs: MINUTE, ...options }, job))
  await cluster.clock.advance(0)
  return (): string => {
    if (!call.settled) return 'pending'
    if (call.value === undefined) return (call.error as Error).message
    return call.value.ran ? 'ran' : call.value.reason
  }
}

async function requestAt(time: string): Promise<void> {
  await until(time)
  await cluster.observer.runJob('job', { timeoutMs: 0 })
}

/** Stores a history whose only run is that of 08:00. */
async function storeAt(time: string, fields: Partial<JobRun>): Promise<void> {
  await until(time)
  const timing = { schedule: { everyMs: MINUTE }, cursor: at('08:00'), nextTick: at('08:01') }
  await cluster.overwrite('job', JSON.stringify(historyOf([runOf(at('08:00'), fields)], timing)))
}

beforeEach(() => {
  cluster = new JobCluster()
  started = []
  behaviors = []
})

describe('1. Register', () => {
  it('runs the latest tick, and records no earlier one as missed', async () => {
    const result = await callAt('08:00:30')
    expect([result(), started, await skipped()]).toEqual(['ran', ['08:00'], []])
  })

  it('records no skip if that tick is past its start deadline', async () => {
    const result = await callAt('08:00:30', { startDeadlineMs: 10_000 })
    expect([result(), started, await skipped()]).toEqual(['late', [], []])
  })
})

describe('2. Keep the tick', () => {
  it.each([
    ['runs a tick whose call has waited for the previous run', {}, ['08:00', '08:01'], []],
    ['skips it after its start deadline', { startDeadlineMs: 1000 }, ['08:00'], ['overlap']],
  ])('%s', async (_, options, runs, reasons) => {
    behaviors = [lasting(63)]
    await callAt('08:00')
    await callAt('08:01', options)
    await until('08:01:10')
    expect([started, (await skipped()).map(({ reason }) => reason)]).toEqual([runs, reasons])
  })

  it('skips the tick if its call comes after that run', async () => {
    await storeAt('08:01:04', { durationMs: 63_000 })
    const result = await callAt('08:01:04')
    expect([result(), await skipped()]).toEqual(['overlap', [skip('08:01', 'overlap')]])
  })
})

describe('3. Choose the tick', () => {
  it('runs the tick before a request', async () => {
    await callAt('08:00')
    await requestAt('08:00:30')
    await callAt('08:01')
    expect(started).toEqual(['08:00', '08:01', 'request'])
  })

  it('runs a later tick if the mutex was held until then', async () => {
    await until('08:00')
    const lease = await cluster.observer.mutex('job').acquire()
    await callAt('08:00', { timeoutMs: 2 * MINUTE })
    await until('08:01:01').then(() => lease.release())
    await until('08:01:03')
    expect(started).toEqual(['08:01'])
  })
})

describe('4. Request a rerun', () => {
  it('reruns a failed tick once, and only with retryFailed', async () => {
    behaviors = [failing, failing]
    await callAt('08:00')
    const results = [await callAt('08:00:10'), await callAt('08:00:20', { retryFailed: true })]
    expect(results.map((result) => result())).toEqual(['already-ran', 'no disk'])
    expect(started).toEqual(['08:00', '08:00 #2'])
  })

  it('reruns nothing while the job is paused', async () => {
    await storeAt('08:00:05', { outcome: 'failed' })
    await cluster.observer.pauseJob('job')
    const result = await callAt('08:00:10', { retryFailed: true })
    expect([result(), started]).toEqual(['paused', []])
  })
})

describe('5. Choose a request', () => {
  it('runs a request before a retry, and the waiting tick after both', async () => {
    await storeAt('08:00:05', { outcome: 'failed', retries: 1 })
    await requestAt('08:00:30')
    await callAt('08:01')
    expect(started).toEqual(['request', '08:00 #2', '08:01'])
  })
})

describe('6. Hurry an old request', () => {
  it.each([
    ['before', ['08:01', 'request'], 'overlap'],
    ['during', ['08:01', '08:02', 'request'], 'ran'],
  ])('orders a request from %s a long run and a waiting call', async (when, runs, expected) => {
    await storeAt('08:00:05', {})
    behaviors = [lasting(63), lasting(10)]
    if (when === 'before') await requestAt('08:00:30')
    await callAt('08:01')
    if (when === 'during') await requestAt('08:01:30')
    const waiting = await callAt('08:02')
    await until('08:02:30')
    expect([started, waiting()]).toEqual([runs, expected])
  })
})

describe('7. Wait for the tick', () => {
  it('starts not even a request before its tick', async () => {
    await callAt('08:00')
    await requestAt('08:00:30')
    await callAt('08:00:55')
    await until('08:00:59.999')
    expect(started).toEqual(['08:00'])
    await until('08:01')
    expect(started).toEqual(['08:00', '08:01', 'request'])
  })
})

describe('8. Finish', () => {
  it('returns at once if its tick has run', async () => {
    await callAt('08:00')
    const result = await callAt('08:00:30')
    expect([result(), started]).toEqual(['already-ran', ['08:00']])
  })

  it.each([
    ['waits for a retry that is due in a second', 60_000, 'ran', ['08:00 #2', '08:01']],
    ['does not wait for a later retry', 60_001, 'retry-pending', []],
  ])('%s', async (_, retryDelayMs, expected, runs) => {
    await storeAt('08:00:05', { outcome: 'failed', retries: 1, retryDelayMs })
    const result = await callAt('08:01')
    await until('08:01:05')
    expect([result(), started]).toEqual([expected, runs])
  })
})

describe('9. Leave a later tick', () => {
  it('leaves a tick that becomes due just after its run', async () => {
    const holdfast = cluster.machine()
    const write = records(holdfast).write.bind(records(holdfast))
    behaviors = [lasting(59.5)]
    const result = await callAt('08:00', {}, holdfast)
    records(holdfast).write = (...args) => cluster.work(1000).then(() => write(...args))
    await until('08:01:10')
    expect([result(), started, await skipped()]).toEqual(['ran', ['08:00'], []])
  })

  it('runs a tick whose call has given up during its rerun', async () => {
    await storeAt('08:00:05', { outcome: 'failed' })
    behaviors = [lasting(45)]
    await callAt('08:00:30', { retryFailed: true })
    const later = await callAt('08:01')
    await until('08:01:20')
    expect([later(), started]).toEqual(['overlap', ['08:00 #2', '08:01']])
  })
})

describe('10. Yield to a later call', () => {
  it('skips a tick that its own run overlapped only 2 s after that run', async () => {
    behaviors = [lasting(63)]
    const result = await callAt('08:00')
    await until('08:01:04.999')
    expect([result(), await skipped()]).toEqual(['pending', []])
    await until('08:01:05')
    expect([result(), await skipped()]).toEqual(['ran', [skip('08:01', 'overlap')]])
  })

  it('returns if the run was that of another call', async () => {
    behaviors = [lasting(123)]
    await callAt('08:00')
    const result = await callAt('08:01', { timeoutMs: 2 * MINUTE })
    await until('08:02:04.999')
    expect([result(), await skipped()]).toEqual(['overlap', []])
  })
})

describe('11. Claim', () => {
  it('stores the run before it calls the job', async () => {
    let stored: string[] = []
    behaviors = [async () => (stored = await cluster.runs())]
    await callAt('08:00')
    expect(stored).toEqual([`${at('08:00')}/1 running`])
  })

  it('rejects 2 s after maxHoldMs, and starts no request beside the job', async () => {
    behaviors = [lasting(50)]
    const result = await callAt('08:00', { maxHoldMs: 10_000 })
    await requestAt('08:00:05')
    await until('08:00:11.999')
    expect(result()).toBe('pending')
    await until('08:00:12')
    expect([result(), started]).toEqual([expect.stringContaining('maxHoldMs'), ['08:00']])
  })
})

describe('12. Wait for the mutex', () => {
  it('polls until timeoutMs if it has something to start', async () => {
    await until('08:00').then(() => cluster.observer.mutex('job').acquire())
    const result = await callAt('08:00', { timeoutMs: 20_000 })
    await until('08:00:19.999')
    expect(result()).toBe('pending')
    await until('08:00:22')
    expect(result()).toBe('locked')
  })

  it('returns at once if it has only a skip to store', async () => {
    await callAt('08:00').then(() => cluster.observer.pauseJob('job'))
    await until('08:01').then(() => cluster.observer.mutex('job').acquire())
    const result = await callAt('08:01', { timeoutMs: 20_000 })
    expect([result(), await skipped()]).toEqual(['paused', []])
  })
})
