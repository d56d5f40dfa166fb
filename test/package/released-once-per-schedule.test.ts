// @module-tag releases
/** A tick runs once while the `oncePer` of version 0.12.0 shares a job with the current `schedule`. */
import { createHoldfast, type Holdfast } from 'holdfast'
import { createEngine } from 'holdfast/engine'
import { schedule } from 'holdfast/schedule'
import { beforeAll, expect, it } from 'vitest'
import { SimulatedClock } from '../../src/testing/time/simulated-clock.ts'
import { ArrayServer } from '../engines/kit/array-store.ts'
import { warningsOf } from '../support/jobs/jobs.ts'
import { loadRelease } from '../support/package/release.ts'
import type { WithOncePer } from './released/once-per.ts'

interface Build {
  readonly createHoldfast: typeof createHoldfast
  readonly createEngine: typeof createEngine
}

const MINUTE_MS = 60_000
const HOUR_MS = 3_600_000
const HOURLY = { everyMs: HOUR_MS }

let old: Build & WithOncePer
beforeAll(async () => {
  old = await loadRelease('0.12.0', ['index.ts', 'engines/kit/index.ts'])
})

async function setUp() {
  const clock = new SimulatedClock()
  const server = new ArrayServer(clock)
  const warnings: string[] = []
  const open = (build: Build): Holdfast => {
    const engine = build.createEngine(server.client(), { clock })
    return warningsOf(build.createHoldfast({ engine, clock }), warnings)
  }
  const [released, current] = [open(old), open({ createHoldfast, createEngine })]
  // The times of the tests count from a full hour of the server's clock.
  await clock.advance(HOUR_MS - (Math.floor(server.timeUs / 1000) % HOUR_MS))
  const start = clock.now()
  const until = (ms: number) => clock.advance(start + ms - clock.now())
  const runs: string[] = []
  const work = (version: string) => () =>
    void runs.push(`${version} ${Math.round((clock.now() - start) / HOUR_MS)}`)
  const callOld = () => old.oncePer(released.mutex('job'), HOUR_MS, work('old'))
  return { current, until, runs, warnings, callOld, job: work('new') }
}

it.each([-20_000, -400, 0, 400, 20_000])(
  'schedule and a call of oncePer %i ms from the tick run it once',
  async (offsetMs) => {
    const { current, until, runs, warnings, callOld, job } = await setUp()
    await until(MINUTE_MS)
    schedule(current, 'job', HOURLY, job)
    for (const hour of [1, 2]) await until(hour * HOUR_MS + offsetMs).then(callOld)
    await until(3 * HOUR_MS + 1000)
    const first = offsetMs < 0 ? 'old' : 'new'
    expect([runs, warnings]).toEqual([[`${first} 1`, `${first} 2`, 'new 3'], []])
  },
)

it('schedule leaves the next tick to oncePer after a rollback', async () => {
  const { current, until, runs, callOld, job } = await setUp()
  await until(MINUTE_MS)
  const handle = schedule(current, 'job', HOURLY, job)
  await until(HOUR_MS + 1000).then(() => handle.stop())
  for (const hour of [2, 3]) await until(hour * HOUR_MS).then(callOld)
  expect(runs).toEqual(['new 1', 'old 2', 'old 3'])
})

it('the retry of an extra run does not hide from oncePer that the tick has run', async () => {
  const { current, until, callOld } = await setUp()
  await until(MINUTE_MS)
  const options = { ...HOURLY, retries: 1, retryDelayMs: 36 * MINUTE_MS, onError() {} }
  const handle = schedule(current, 'job', options, ({ manual, attempt }) => {
    if (manual && attempt === 1) throw new Error('down')
  })
  await until(25 * MINUTE_MS).then(() => current.runJob('job', { timeoutMs: 0 }))
  await until(62 * MINUTE_MS).then(() => handle.stop())
  const { runs = [] } = (await current.job('job')) ?? {}
  expect(runs.map(({ attempt }) => attempt)).toEqual([2, 1, 1])
  expect(await callOld()).toEqual({ ran: false })
})
