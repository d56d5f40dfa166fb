// @module-tag releases
import { execFile } from 'node:child_process'
import { mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import { connect } from 'holdfast'
import { type ScheduleRow, schedule, scheduleEach } from 'holdfast/schedule'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { sleep } from '../../src/core/contract/clock.ts'
import { CONTROLS_NAME, REPLY_MS } from '../../src/core/jobs/controls.ts'
import { records } from '../support/jobs/jobs.ts'
import { cronOfNextSecond } from '../support/jobs/one-tick.ts'
import { bundleWithRelease } from '../support/package/release.ts'
import { NEWEST_RELEASE, type Release, releasesFrom } from '../support/package/releases.ts'
import { Program } from '../support/processes/program.ts'
import { fullIf } from '../support/repeats.ts'
import { startServer } from '../support/servers/servers.ts'
import { until } from '../support/until.ts'
import { countIdleCalls } from './released/family-calls.ts'

const folder = mkdtempSync(join(tmpdir(), 'holdfast-released-'))
const pathOf = (program: string, version: Release = '0.6.0'): string =>
  join(folder, version, `${program}.mjs`)
const options = { ttlMs: 60_000, requestTimeoutMs: 30_000 }

beforeAll(async () => {
  for (const name of ['family-replica', 'job-operator', 'family-calls']) {
    await bundleWithRelease('0.6.0', `${name}.ts`, join(folder, '0.6.0'), `${name}.mjs`)
  }
})
afterAll(() => rmSync(folder, { recursive: true, force: true }))

function waitFor(what: string, check: () => unknown): Promise<unknown> {
  return until(check, { what, timeoutMs: 150_000, everyMs: 100 })
}

/** The workers of a released version on one server, and their table. */
class OldWorkers {
  readonly all: Program[] = []
  readonly #url: string
  readonly #table = join(mkdtempSync(join(folder, 'table-')), 'rows.json')

  constructor(url: string) {
    this.#url = url
    onTestFinished(async () => void (await Promise.all(this.all.map((one) => one.end('SIGKILL')))))
  }

  /** Each attempt as "id/attempt", sorted. */
  get runs(): string[] {
    return this.all.flatMap((one) => one.all(/^ran (.*)/).map(([, run = '']) => run)).sort()
  }

  async start(count: number, version?: Release): Promise<void> {
    const start = () => new Program(pathOf('family-replica', version), [this.#url, this.#table])
    this.all.push(...Array.from({ length: count }, start))
    await Promise.all(this.all.map((one) => one.waitForLine(/^started/, 60_000)))
  }

  fill(rows: readonly ScheduleRow[]): void {
    writeFileSync(`${this.#table}.new`, JSON.stringify(rows))
    renameSync(`${this.#table}.new`, this.#table)
  }

  /** Also checks that they have logged nothing but the intended failures. */
  async stop(): Promise<void> {
    for (const one of this.all) {
      expect(await one.end('SIGTERM')).toBe(0)
      expect(one.lines.filter((line) => !/^(started|ran |failed on sched)/.test(line))).toEqual([])
    }
  }
}

/** Two old workers fail a tick of five rows, which the current version then asks to repeat. */
async function expectOneRerun(afterRequest: (workers: OldWorkers) => unknown): Promise<void> {
  await using server = await startServer()
  await using holdfast = await connect(server.url, options)
  const ids = ['a', 'b', 'c', 'd', 'e']
  const failures = async () => (await holdfast.jobs()).filter(({ failed }) => failed).length
  const workers = new OldWorkers(server.url)
  await workers.start(2)
  const cron = cronOfNextSecond()
  workers.fill(ids.map((id) => ({ id, cron, timezone: 'UTC' })))
  await waitFor('the failures', async () => (await failures()) === ids.length)

  const result = await holdfast.retryFamily('report', { since: 0 })
  expect(result).toEqual({ jobs: 5, requested: 5, skipped: 0 })
  await afterRequest(workers)
  await waitFor('the reruns', async () => (await failures()) === 0)
  await workers.stop()
  expect(workers.runs).toEqual(ids.flatMap((id) => [`${id}/1`, `${id}/2`]))
  expect((await holdfast.jobs()).flatMap(({ requested }) => requested)).toEqual([])
}

describe('version 0.6.0', { tags: ['redis'] }, () => {
  it("keeps a family's entry when it rewrites the shared record, and sees no job in it", async () => {
    await using server = await startServer()
    await using holdfast = await connect(server.url, options)
    const names = ['a', 'b', 'c']
    for (const name of names) schedule(holdfast, name, { manual: true }, () => {})
    const list = () => [{ id: 'x', everyMs: 86_400_000 }]
    scheduleEach(holdfast, 'report', { list }, () => {})
    await waitFor('the jobs', async () => (await holdfast.jobs()).length === 4)
    await holdfast.deferFamily('report')
    // A process with the family would restore an entry that the old version had dropped.
    await holdfast.close()
    await using operator = await connect(server.url, options)
    const entries = async (): Promise<Map<string, unknown>> => {
      const { value } = await records(operator).read('job', CONTROLS_NAME)
      return new Map(JSON.parse(value ?? '').jobs)
    }
    const [[key, entry]] = [...(await entries())] as [[string, unknown]]
    // A write drops no entry that is more recent.
    const ageMs = async () => (await operator.status()).deferredFamilies?.[0]?.ageMs ?? 0
    await waitFor('the entry to age', async () => (await ageMs()) > REPLY_MS)
    // The old version's status() would start a pause on a server that no operator has cleared.
    await operator.endRecovery()

    const args = [pathOf('job-operator'), server.url, ...names, 'report:x']
    const { stdout, stderr } = await promisify(execFile)(process.execPath, args)
    expect([JSON.parse(stdout), stderr]).toEqual([
      { results: Array(8).fill({ status: 'changed' }), problems: [], jobs: [...names, 'report:x'] },
      '',
    ])
    expect((await entries()).size).toBe(5)
    expect((await entries()).get(key)).toEqual(entry)
    expect(await operator.resumeFamily('report')).toEqual({ status: 'changed' })
  })

  it('reruns once what retryFamily has requested, when its workers restart', async () => {
    await expectOneRerun((workers) => workers.stop().then(() => workers.start(2)))
  })

  // It is not woken, and reads each of these rows once a minute.
  it('reruns once what retryFamily has requested, while it runs', { tags: ['full'] }, async () => {
    await expectOneRerun(() => {})
  })

  it('ignores a deferral, which is a problem until the family is deferred again', async () => {
    await using server = await startServer()
    await using holdfast = await connect(server.url, options)
    const workers = new OldWorkers(server.url)
    await workers.start(1)
    workers.fill([{ id: 'a', everyMs: 500 }])
    await waitFor('a run', () => workers.runs.length > 0)
    const ignored = async () =>
      (await holdfast.status()).problems.filter(({ title }) => title === 'Deferral ignored')

    expect(await holdfast.deferFamily('report')).toEqual({ status: 'changed' })
    await waitFor('the problem', async () => (await ignored()).length > 0)
    await workers.stop()
    const error = expect.stringContaining(`${workers.all[0]?.child.pid}`)
    expect(await ignored()).toMatchObject([{ type: 'jobs-unreadable', names: ['report'], error }])

    expect(await holdfast.deferFamily('report')).toEqual({ status: 'unchanged' })
    expect(await ignored()).toEqual([])
    expect((await holdfast.status()).deferredFamilies).toMatchObject([{ name: 'report' }])
  })
})

async function expectSharedControls(version: Release): Promise<void> {
  for (const name of ['family-replica', 'family-operator']) {
    await bundleWithRelease(version, `${name}.ts`, join(folder, version), `${name}.mjs`)
  }
  await using server = await startServer()
  await using holdfast = await connect(server.url, options)
  const operateOld = async (control: string): Promise<unknown> => {
    const args = [pathOf('family-operator', version), server.url, control]
    const { stdout, stderr } = await promisify(execFile)(process.execPath, args)
    expect(stderr).toBe('')
    return JSON.parse(stdout)
  }
  const failures = async () => (await holdfast.jobs()).filter(({ failed }) => failed).length
  const workers = new OldWorkers(server.url)
  await workers.start(2, version)
  const cron = cronOfNextSecond()
  workers.fill(['a', 'b'].map((id) => ({ id, cron, timezone: 'UTC' })))
  await waitFor('the failures', async () => (await failures()) === 2)

  expect(await operateOld('defer')).toEqual({ status: 'changed', deferred: ['report'] })
  expect((await holdfast.status()).deferredFamilies).toMatchObject([{ name: 'report' }])
  // This stores the time of the resumption, a field that 0.7.0 does not know.
  expect(await holdfast.resumeFamily('report')).toEqual({ status: 'changed' })
  expect(await operateOld('resume')).toEqual({ status: 'unchanged', deferred: [] })

  expect(await holdfast.deferFamily('report')).toEqual({ status: 'changed' })
  expect(await operateOld('defer')).toEqual({ status: 'unchanged', deferred: ['report'] })
  expect((await holdfast.retryFamily('report', { since: 0 })).requested).toBe(2)
  await workers.stop()
  await workers.start(2, version)
  const resumedAt = Date.now()
  expect(await holdfast.resumeFamily('report')).toEqual({ status: 'changed' })
  await waitFor('the reruns', async () => (await failures()) === 0)
  await workers.stop()
  expect(workers.runs).toEqual(['a/1', 'a/2', 'b/1', 'b/2'])
  for (const { runs } of await holdfast.jobs()) {
    expect(runs[0]?.startedAt).toBeGreaterThanOrEqual(resumedAt)
  }
}

for (const version of releasesFrom('0.7.0')) {
  describe(`beside version ${version}`, fullIf(version !== NEWEST_RELEASE), () => {
    it('shares deferrals and reruns', { tags: ['redis'] }, () => expectSharedControls(version))
  })
}

it('makes no more calls for an idle family than version 0.6.0, even after a deferral', async () => {
  const old: { countIdleCalls: typeof countIdleCalls } = await import(
    /* @vite-ignore */ pathToFileURL(pathOf('family-calls')).href
  )
  const released = await old.countIdleCalls()
  const idle = await countIdleCalls()
  const resumed = await countIdleCalls(async (operator, clock) => {
    expect(await operator.deferFamily('report')).toEqual({ status: 'changed' })
    // Past the tick.
    await sleep(clock, 300_000)
    expect(await operator.resumeFamily('report')).toEqual({ status: 'changed' })
  })
  for (const { calls, runs } of [released, idle, resumed]) {
    expect(runs).toBe(100)
    expect(calls).toBeGreaterThan(0)
    expect(calls).toBeLessThanOrEqual(released.calls)
  }
})
