import { createHoldfast, type Holdfast } from 'holdfast'
import { createEngine, type LogStore } from 'holdfast/engine'
import { schedule } from 'holdfast/schedule'
import { faultyEngine, SimulatedClock, seededRandom } from 'holdfast/testing'
import { beforeEach, describe, expect, it, vi } from 'vitest'
import { CONTROLS_NAME } from '../../../src/core/jobs/controls.ts'
import { records, warningsOf } from '../../support/jobs/jobs.ts'
import { watch } from '../../support/simulation/rig.ts'
import { ArrayServer } from './array-store.ts'

const NAME = 'report:ann'
const ERROR = 'no such mailbox'

let clock: SimulatedClock
let server: ArrayServer

beforeEach(() => {
  clock = new SimulatedClock(1000)
  server = new ArrayServer(clock)
})

async function settle<T>(call: Promise<T>): Promise<T> {
  watch(call)
  await clock.advance(30_000)
  return await call
}

/** Whether the log of any lock contains the text. The keys are not searched. */
const isLogged = (text: string): boolean => JSON.stringify([...server.rows.values()]).includes(text)

describe.each(['client', 'fullClient'] as const)('a store with the calls of %s()', (kind) => {
  /** The engine is behind two wrappers, which must both pass the erasure on. */
  function open(overrides: Partial<LogStore> = {}): Holdfast {
    const kit = createEngine({ ...server[kind](), ...overrides }, { clock })
    const engine = faultyEngine(kit, { clock, random: seededRandom(1), plan: [] })
    return warningsOf(createHoldfast({ engine, clock, namespace: 'shop' }), [])
  }

  /** Leaves a history with failed runs, and an entry in the shared record of controls. */
  async function abandon(runs = 1): Promise<void> {
    const worker = open()
    const fail = () => Promise.reject(new Error(ERROR))
    schedule(worker, NAME, { manual: true, onError() {} }, fail)
    for (let run = 0; run < runs; run++) await settle(worker.runJob(NAME))
    await settle(worker.close())
    expect([isLogged(ERROR), isLogged(NAME)]).toEqual([true, true])
  }

  it.each([1, 2, 3, 4, 5, 6, 7, 8])('keeps nothing of %i runs after retireJob', async (runs) => {
    await abandon(runs)
    expect(await settle(open().retireJob(NAME))).toEqual({ status: 'forgotten' })
    expect([isLogged(ERROR), isLogged(NAME)]).toEqual([false, false])
  })

  it('keeps no error after forgetJob, but the marker and a result of the same name', async () => {
    await abandon()
    const operator = open()
    await settle(operator.once(NAME, () => 'kept'))
    expect(await settle(operator.forgetJob(NAME))).toBe(true)
    expect(isLogged(ERROR)).toBe(false)
    expect((await records(operator).read('job', NAME)).value).toContain('forgotten')
    expect(await settle(operator.once(NAME, () => 'again'))).toBe('kept')
  })

  it('keeps the name until 90 days after the tick that was planned', async () => {
    const worker = open()
    schedule(worker, NAME, { cron: '0 0 1 1 *', timezone: 'UTC' }, () => {})
    await clock.advance(1000)
    const nextTick = Number((await worker.job(NAME))?.nextTick)
    await settle(worker.close())
    expect(await settle(open().retireJob(NAME))).toEqual({ status: 'forgotten' })
    const [, row] = [...server.rows].find(([name]) => name.endsWith(NAME)) ?? []
    expect((Number(row?.keepUntil) / 1000 - nextTick) / 86_400_000).toBeCloseTo(90)
  })

  it.each([
    ['history', NAME, ERROR],
    ['controls', CONTROLS_NAME, NAME],
  ])('reports a failed compaction of the %s, and a repeat erases', async (_, lock, text) => {
    await abandon()
    const store = server.client()
    const compact: LogStore['compact'] = (name, ...rest) =>
      name.endsWith(lock) ? Promise.reject(new Error('disk error')) : store.compact(name, ...rest)
    const failing = open({ compact, compactMany: () => Promise.reject(new Error('disk error')) })
    await expect(settle(failing.retireJob(NAME))).rejects.toMatchObject({
      code: 'HOLDFAST_ENGINE_FAILED',
      outcome: 'unknown',
      message: expect.stringMatching(/may still be stored.*repeat the call.*disk error/),
    })
    expect(isLogged(text)).toBe(true)
    expect(await settle(open().retireJob(NAME))).toEqual({ status: 'unknown' })
    expect([isLogged(ERROR), isLogged(NAME)]).toEqual([false, false])
  })

  it.each([0, 600_000])('finishes a deletion without compaction after %i ms', async (ms) => {
    await abandon()
    // Like version 0.7.0, this process only replaces the records.
    const older = open({ compact: async () => {}, compactMany: async () => {} })
    vi.spyOn(records(older), 'purgeReplaced').mockResolvedValue(true)
    expect(await settle(older.retireJob(NAME))).toEqual({ status: 'forgotten' })
    await clock.advance(ms)
    expect([isLogged(ERROR), isLogged(NAME)]).toEqual([true, true])
    expect(await settle(open().retireJob(NAME))).toEqual({ status: 'unknown' })
    expect([isLogged(ERROR), isLogged(NAME)]).toEqual([false, false])
  })
})
