import { createHoldfast, EngineError, type Holdfast } from 'holdfast'
import { createEngine } from 'holdfast/engine'
import { scheduleEach } from 'holdfast/schedule'
import { createUi } from 'holdfast/ui'
import { beforeEach, expect, it, onTestFinished } from 'vitest'
import { ArrayServer } from '../../../test/engines/kit/array-store.ts'
import { warningsOf } from '../../../test/support/jobs/jobs.ts'
import { runInProgress, writeJobHistory } from '../../../test/support/jobs/write-history.ts'
import { watch } from '../../../test/support/simulation/rig.ts'
import { Reports } from '../../../test/support/telemetry.ts'
import { SimulatedClock } from '../../testing/time/simulated-clock.ts'
import { CONTROLS_NAME, readControls } from '../jobs/controls.ts'

let clock: SimulatedClock
let server: ArrayServer
let app: Holdfast
let monitor: Holdfast
let warnings: string[]

beforeEach(async () => {
  clock = new SimulatedClock()
  server = new ArrayServer(clock)
  warnings = []
  const open = () => createHoldfast({ engine: createEngine(server.client(), { clock }), clock })
  app = warningsOf(open(), [])
  monitor = warningsOf(open(), warnings)
  for (const name of ['bad', 'good']) await writeJobHistory(app, name)
  await clock.advance(10)
})

/** By default, as a later version would have written it. */
function damage(name: string, snapshot = '{"version":2}'): void {
  server.rows.set(name, { ...server.rows.get(name)!, snapshot })
}

async function pause(name: string): Promise<void> {
  expect(await app.pauseJob(name)).toEqual({ status: 'changed' })
}

const namesOf = (items: readonly { readonly name: string }[]): string[] =>
  items.map(({ name }) => name)

it('reports a name once, shows the others, and gives no incomplete answer', async () => {
  for (const name of ['bad', 'other']) await app.mutex(name).acquire()
  damage('bad')
  const { problems, jobs, locks } = await monitor.status()
  expect(problems).toMatchObject([{ type: 'jobs-unreadable', names: ['bad'] }])
  expect(namesOf(jobs)).toEqual(['good'])
  expect(namesOf(locks)).toEqual(['other'])
  expect((await monitor.list()).names).toContain('bad')
  await expect(monitor.jobs()).rejects.toThrow(EngineError)
  await expect(monitor.deadlocks()).rejects.toThrow(EngineError)
  await expect(monitor.deadlocksOf(['bad'])).rejects.toThrow(EngineError)
  expect(namesOf(await monitor.jobs({ prefix: 'good' }))).toEqual(['good'])
})

it('still reports a long hold beside an unreadable name, and says what to do about both', async () => {
  for (const name of ['bad', 'other']) await app.mutex(name).acquire()
  await clock.advance(2000)
  damage('bad')
  const { problems } = await monitor.status({ longHoldMs: 1000 })
  expect(problems).toMatchObject([
    { type: 'long-hold', names: ['other'], advice: expect.stringContaining('may be its run') },
    { names: ['bad'], advice: expect.stringContaining('damaged-data.md') },
  ])
  expect(problems[1]?.cause).not.toContain('took effect')
})

it.each([
  ['2', 'upgrade Holdfast in this process, and do not delete the log'],
  ['0', '#delete-a-damaged-log'],
  ['"2"', '#delete-a-damaged-log'],
  ['null', '#delete-a-damaged-log'],
])('gives the right advice for a log of the version %s', async (version, advice) => {
  damage('bad', `{"version":${version}}`)
  await expect(monitor.inspect('bad')).rejects.toThrow(advice)
})

it('does not report the history of a paused job as deleted', async () => {
  await pause('bad')
  damage('bad')
  expect((await monitor.status()).forgottenPauses).toBeUndefined()
})

it('reports unreadable controls, without which a pause or a request would be missing', async () => {
  await pause('good')
  damage(CONTROLS_NAME)
  const { problems, jobs } = await monitor.status()
  expect(problems).toMatchObject([{ type: 'jobs-unreadable', names: [CONTROLS_NAME] }])
  expect(namesOf(jobs)).toEqual(['bad', 'good'])
  await expect(monitor.jobs()).rejects.toThrow(EngineError)
  expect(await monitor.job('good')).toMatchObject({ name: 'good' })
  expect(warnings[0]).toMatch(/^job-controls: .*upgrade Holdfast.*Do what that error says/)
})

it.each(['', 'table'])(
  'blames no lock of an unreadable job, with the prefix %j',
  async (prefix) => {
    const work = () => app.mutex('table').run(() => new Promise(() => {}))
    watch(runInProgress(app, 'slow', 3_600_000, work))
    await clock.advance(120_000)
    const options = { prefix, longHoldMs: 60_000, graceMs: 3_600_000 }
    expect((await monitor.status(options)).problems).toEqual([])
    damage('slow')
    expect((await monitor.status(options)).problems).toMatchObject([{ names: ['slow'] }])
  },
)

it('offers no forced release of a lease that may belong to an unreadable job', async () => {
  const work = () => app.mutex('table').tryRun(() => new Promise(() => {}))
  watch(runInProgress(app, 'slow', 3_600_000, work))
  await clock.advance(120_000)
  damage('slow')
  const [hold] = (await monitor.status({ longHoldMs: 60_000, graceMs: 3_600_000 })).problems
  expect(hold).toMatchObject({ names: ['table'], advice: expect.stringContaining('its run') })
  expect(hold?.advice).not.toContain('force-release')
  expect(hold?.command).toBeUndefined()
})

it('keeps the other rows of a family running', async () => {
  const ran: string[] = []
  const list = () => ['ann', 'bob'].map((id) => ({ id, everyMs: 60_000 }))
  scheduleEach(app, 'mail', { list, onError() {} }, ({ row }) => void ran.push(row.id))
  await clock.advance(90_000)
  damage('mail:ann')
  ran.length = 0
  await clock.advance(180_000)
  expect(ran).toEqual(['bob', 'bob', 'bob'])
})

it('pauses another job, and keeps the controls of the unreadable one', async () => {
  await pause('bad')
  await app.resumeJob('bad')
  // A recent entry would stay without a read of its job.
  await clock.advance(10_000)
  damage('bad')
  await pause('good')
  expect(await readControls(app.runtime)).toEqual(
    new Map([
      ['good', expect.objectContaining({ pausedAt: expect.any(Number) })],
      ['bad', expect.objectContaining({ resumedAt: expect.any(Number) })],
    ]),
  )
})

it('defers a family with an unreadable row, and never calls it unknown', async () => {
  const list = () => ['ann', 'bob'].map((id) => ({ id, everyMs: 60_000 }))
  const family = scheduleEach(app, 'mail', { list }, () => {})
  await clock.advance(90_000)
  await Promise.all([family.stop(), clock.advance(1000)])
  damage('mail:ann')
  expect(await monitor.deferFamily('mail')).toEqual({ status: 'changed' })
  await monitor.resumeFamily('mail')
  damage('mail:bob')
  await expect(monitor.deferFamily('mail')).rejects.toThrow('upgrade Holdfast')
})

it('sets status.up to 0, because the gauges of the jobs would hide a failure', async () => {
  const reports = new Reports({ monitor })
  onTestFinished(() => reports.stop())
  const up = async () => (await reports.series('holdfast.status.up'))[0]?.value
  expect(await up()).toBe(1)
  damage('bad')
  await clock.advance(60_000)
  expect(await up()).toBe(0)
})

it('does not let the web UI say that the lock is free, or that there is no such job', async () => {
  damage('bad')
  damage('good')
  const ui = createUi(monitor)
  onTestFinished(() => ui.close())
  for (const view of ['lock', 'job', 'jobs']) {
    const response = await ui.fetch(new Request(`http://localhost/?resource=v5.${view}&name=bad`))
    expect(await response.text(), view).toMatch(/"unavailable":"[^,]*bad.*upgrade Holdfast/)
  }
})
