// @module-tag full
// @module-tag redis
// @module-tag postgresql
/** "Changing the engine", from PostgreSQL to Redis, and to another namespace of one server. */
import { connect, type Holdfast, type Lease } from 'holdfast'
import { runTick, schedule, scheduleEach } from 'holdfast/schedule'
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest'
import { warningsOf } from '../../support/jobs/jobs.ts'
import { type RunningPostgres, startPostgres } from '../../support/servers/postgres.ts'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { until } from '../../support/until.ts'
import { importRecipe } from '../recipe.ts'
import { follow } from './procedure.ts'

type Once = (key: string, work: (lease: Lease) => string) => Promise<unknown>

const EVENTS = Array.from({ length: 20 }, (_, index) => `old-${index}`)
const NEW_EVENTS = ['new-1', 'new-2']
const OFTEN = { everyMs: 200, catchUp: true }
const PAUSED = ['invoices', 'reminders:ann']
const ACTIVE = ['heartbeat', 'reminders:bob']

let postgres: RunningPostgres
let redis: RunningServer
let namespaces = 0

beforeAll(async () => {
  postgres = await startPostgres()
  redis = await startServer()
})

afterAll(async () => {
  await redis.stop()
  await postgres[Symbol.asyncDispose]()
})

function unusedNamespace({ url }: { url: string }): string {
  const own = new URL(url)
  own.searchParams.set('namespace', `move-${++namespaces}`)
  // A loaded machine must not look like an outage.
  own.searchParams.set('commandTimeoutMs', '30000')
  return own.href
}

function importBlock(name: string, from: string, to: string) {
  return importRecipe(name, [
    ['redis://localhost:6379', to],
    ['postgres://app:secret@localhost:5432/shop', from],
  ])
}

/** An application, with the payments and runs of all its releases. */
class Shop {
  readonly paid: string[] = []
  readonly fences: number[] = []
  runs: string[] = []
  readonly #daily: { cron: string; timezone: string }

  constructor() {
    const tick = new Date(Date.now() - 120_000)
    this.#daily = { cron: `${tick.getUTCMinutes()} ${tick.getUTCHours()} * * *`, timezone: 'UTC' }
  }

  async deliver(once: Once, events: readonly string[]): Promise<void> {
    const receipts = events.map((event) =>
      once(`webhook:${event}`, ({ fence }) => {
        this.paid.push(event)
        this.fences.push(fence)
        return `receipt ${event}`
      }),
    )
    expect(await Promise.all(receipts)).toEqual(events.map((event) => `receipt ${event}`))
  }

  async trigger(holdfast: Holdfast, name: string): Promise<void> {
    await runTick(holdfast, name, this.#daily, () => this.runs.push(name))
  }

  callExport(holdfast: Holdfast) {
    return runTick(holdfast, 'export', { cron: '* * * * * *' }, () => this.runs.push('export'))
  }

  /** Resolves once every job has its timing. */
  async startJobs(holdfast: Holdfast): Promise<void> {
    for (const name of ['invoices', 'heartbeat']) {
      schedule(holdfast, name, OFTEN, () => this.runs.push(name))
    }
    schedule(holdfast, 'report', { ...this.#daily, catchUp: true }, () => this.runs.push('report'))
    const list = () => ['ann', 'bob'].map((id) => ({ id, cron: '* * * * * *' }))
    scheduleEach(holdfast, 'reminders', { list }, ({ row }) =>
      this.runs.push(`reminders:${row.id}`),
    )
    for (const name of [...PAUSED, ...ACTIVE, 'report']) {
      await until(async () => (await holdfast.job(name))?.manual === false, { what: name })
    }
  }

  async awaitRuns(names: readonly string[]): Promise<void> {
    const { length } = this.runs
    const hasRun = (name: string) => this.runs.includes(name, length)
    await until(() => names.every(hasRun), { what: `runs of ${names.join()}`, timeoutMs: 120_000 })
  }
}

/** A shop that has paid the events, run its daily ticks, paused three jobs and stopped. */
async function stoppedShop(url: string): Promise<Shop> {
  const shop = new Shop()
  const holdfast = await connect(url)
  await shop.deliver(holdfast.once.bind(holdfast), EVENTS)
  for (const name of ['report', 'backup']) await shop.trigger(holdfast, name)
  await shop.startJobs(holdfast)
  await shop.callExport(holdfast)
  for (const name of [...PAUSED, 'export']) await holdfast.pauseJob(name)
  await holdfast.close({ finishMs: 60_000 })
  expect(shop.runs).toEqual(expect.arrayContaining(['report', 'backup']))
  shop.runs = []
  return shop
}

async function move(from: string, to: string): Promise<void> {
  let shop!: Shop
  let release!: { once: Once; old: Holdfast; holdfast: Holdfast }
  const warnings: string[] = []
  await follow('docs/guides/changing-the-engine.md#move', [
    async (_once) => {
      release = await importBlock('onceOnBothEngines', from, to)
      for (const instance of [release.old, release.holdfast]) {
        warningsOf(instance, warnings)
        onTestFinished(() => instance.close())
      }
    },
    async () => {
      shop = await stoppedShop(from)
    },
    async (_script) => {
      // The page allows a repeat.
      await importBlock('copyJobs', from, to)
      await importBlock('copyJobs', from, to)
    },
    async () => {
      const { holdfast, once } = release
      await shop.deliver(once, [...EVENTS, ...NEW_EVENTS, ...NEW_EVENTS])
      expect(shop.paid.toSorted()).toEqual([...EVENTS, ...NEW_EVENTS].sort())
      const oldFences = shop.fences.splice(0, EVENTS.length)
      expect(Math.min(...shop.fences)).toBeGreaterThan(Math.max(...oldFences))

      await shop.trigger(holdfast, 'backup')
      expect(await shop.callExport(holdfast)).toMatchObject({ ran: false })
      await shop.startJobs(holdfast)
      await shop.awaitRuns(ACTIVE)
      for (const name of [...PAUSED, 'export']) {
        expect(await holdfast.job(name)).toMatchObject({ paused: true, runs: [] })
      }
      expect(new Set(shop.runs)).toEqual(new Set(ACTIVE))
      // Nothing but the pause has kept them from running.
      for (const name of [...PAUSED, 'export']) await holdfast.resumeJob(name)
      await shop.awaitRuns(PAUSED)
      await until(async () => (await shop.callExport(holdfast)).ran, { what: 'an export' })
      // A loaded machine can cause other warnings.
      const conflicts = warnings.filter((warning) => warning.startsWith('job-conflict'))
      expect(conflicts).toEqual(
        ['"backup"', '"export"'].map((name) => expect.stringContaining(name)),
      )
    },
    async () => {
      // In a rolling deployment, both releases get the same event.
      await using holdfast = await connect(to)
      const events = [...NEW_EVENTS, 'last']
      const releases = [release.once, holdfast.once.bind(holdfast)]
      await Promise.all(releases.map((once) => shop.deliver(once, events)))
      expect(shop.paid.toSorted()).toEqual([...EVENTS, ...events].sort())
    },
  ])
}

it('repeats no payment or tick, and keeps jobs paused', async () => {
  await move(unusedNamespace(postgres), unusedNamespace(redis))
})

it('does the same for a change of namespace', async () => {
  await move(unusedNamespace(postgres), unusedNamespace(postgres))
})

it('pays again, repeats a tick and runs paused jobs if only the URL changes', async () => {
  const shop = await stoppedShop(unusedNamespace(postgres))
  await using holdfast = await connect(unusedNamespace(redis))
  await shop.deliver(holdfast.once.bind(holdfast), EVENTS)
  expect(shop.paid).toHaveLength(2 * EVENTS.length)
  await shop.trigger(holdfast, 'backup')
  expect(shop.runs).toEqual(['backup'])
  await Promise.all([shop.awaitRuns(PAUSED), shop.startJobs(holdfast)])
})

it('refuses a deferred family, and prints the jobs that have pending work', async () => {
  const [from, to] = [unusedNamespace(postgres), unusedNamespace(redis)]
  await using old = await connect(from)
  const list = () => [{ id: 'ann', cron: '0 0 29 2 *', timezone: 'UTC' }]
  const family = scheduleEach(old, 'reminders', { list }, () => {})
  await until(() => old.job('reminders:ann'), { what: 'the row' })
  await family.stop()
  await old.deferFamily('reminders')
  await old.runJob('reminders:ann', { timeoutMs: 0 })
  await expect(importBlock('copyJobs', from, to)).rejects.toThrow('reminders is deferred')

  await old.resumeFamily('reminders')
  using log = vi.spyOn(console, 'log')
  await importBlock('copyJobs', from, to)
  expect(log).toHaveBeenCalledWith('Pending:', 'reminders:ann')
})
