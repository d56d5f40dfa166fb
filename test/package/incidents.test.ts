/** Two incidents that can lose tenants' reports. Workers and the operator use the packed package. */
import { cpSync, mkdirSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import type { Holdfast } from 'holdfast'
import { beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { temporaryFolder } from '../../scripts/servers/reaper.mjs'
import { cronOfNextSecond } from '../support/jobs/one-tick.ts'
import { pack, root, run } from '../support/package/packed.ts'
import { startWorker, type Worker } from '../support/processes/workers.ts'
import { startPostgres } from '../support/servers/postgres.ts'
import { startServer } from '../support/servers/servers.ts'
import { until } from '../support/until.ts'

const REFRESH_MS = 200
const SETTINGS = { refreshMs: REFRESH_MS, retries: 2, retryDelayMs: 100 }

const project = temporaryFolder('holdfast-incidents-')

beforeAll(() => {
  const installed = join(project, 'node_modules/holdfast')
  mkdirSync(installed, { recursive: true })
  run('tar', ['-xzf', pack(project).tarball, '--strip-components=1'], installed)
  symlinkSync(join(root, 'node_modules/pg'), join(project, 'node_modules/pg'), 'dir')
  for (const file of ['package/incident-worker.mjs', 'support/processes/commands.mjs']) {
    cpSync(join(root, 'test', file), join(project, file))
  }
})

/** A report is "tenant@tick". */
interface Seen {
  readonly sent: string[]
  readonly refused: string[]
  readonly warnings: string[]
  readonly listedAt: number[]
}

type Operator = Pick<Holdfast, 'jobs' | 'status' | 'deferFamily' | 'retryFamily' | 'resumeFamily'>

function waitFor(what: string, check: () => unknown): Promise<unknown> {
  return until(check, { what, timeoutMs: 120_000, everyMs: 200 })
}

async function startProcess(url: string): Promise<Worker> {
  const options = { ttlMs: 60_000, requestTimeoutMs: 30_000 }
  const worker = await startWorker({
    url,
    options,
    script: join(project, 'package/incident-worker.mjs'),
  })
  onTestFinished(() => worker.kill())
  return worker
}

async function startReports(url: string, settings: object = {}): Promise<Worker> {
  const worker = await startProcess(url)
  await worker.call('start', { settings: { ...SETTINGS, ...settings } })
  await waitFor('the first list', async () => (await seenBy(worker)).listedAt.length > 0)
  return worker
}

async function startOperator(url: string): Promise<Operator> {
  const worker = await startProcess(url)
  const remote =
    (method: keyof Operator) =>
    (...args: unknown[]) =>
      worker.call<never>('holdfast', { method, args })
  return {
    jobs: remote('jobs'),
    status: remote('status'),
    deferFamily: remote('deferFamily'),
    retryFamily: remote('retryFamily'),
    resumeFamily: remote('resumeFamily'),
  }
}

const seenBy = (worker: Worker): Promise<Seen> => worker.call<Seen>('seen')

/** Rows with one tick, at the next full second. */
function tableOf(tenants: number) {
  const cron = cronOfNextSecond()
  return Array.from({ length: tenants }, (_, id) => ({ id, cron, timezone: 'UTC' }))
}

const reportsOf = (table: readonly { id: number }[], tick: number | null | undefined): string[] =>
  table.map(({ id }) => `${id}@${tick}`).sort()

async function problemsOf(operator: Operator): Promise<string[]> {
  const { problems } = await operator.status({ graceMs: 0 })
  return problems.map(({ type, names }) => `${type} ${names.join()}`).sort()
}

/** Waits until the worker has kept listing for longer than a row may be missing. */
async function keepListing(worker: Worker): Promise<void> {
  const end = Date.now() + 3 * REFRESH_MS
  const hasListed = async () => (await seenBy(worker)).listedAt.filter((at) => at > end).length > 1
  await waitFor('further lists', hasListed)
}

async function recoverFromOutage(url: string): Promise<void> {
  const since = Date.now()
  const [operator, worker] = await Promise.all([startOperator(url), startReports(url)])
  await worker.call('setService', { isDown: true })
  const table = tableOf(50)
  await worker.call('setRows', { table })
  const hasGivenUp = async () =>
    (await operator.jobs()).filter(({ runs }) => runs[0]?.attempt === 3 && runs[0].error).length ===
    50
  await waitFor('every last attempt to fail', hasGivenUp)
  const failedTick = (await operator.jobs())[0]?.runs[0]?.tick

  expect(await operator.deferFamily('report')).toEqual({ status: 'changed' })
  // An edit puts the next tick into the deferral, however slow the machine is.
  await worker.call('setRows', { table: tableOf(50) })
  const waitingTicks = async () =>
    (await operator.jobs()).flatMap(({ nextTick, checkedAt }) =>
      nextTick !== null && nextTick < checkedAt ? [nextTick] : [],
    )
  await waitFor('the next tick to wait', async () => (await waitingTicks()).length === 50)
  const [waitingTick] = await waitingTicks()

  const refuseOnce = reportsOf(
    table.filter(({ id }) => id % 10 === 0),
    failedTick,
  )
  await worker.call('setService', { isDown: false, refuseOnce })
  const retried = await operator.retryFamily('report', { since })
  expect(retried).toEqual({ jobs: 50, requested: 50, skipped: 0 })
  expect((await seenBy(worker)).sent).toEqual([])
  expect(await operator.resumeFamily('report')).toEqual({ status: 'changed' })

  const isDone = async () =>
    (await operator.jobs()).every(({ lastSuccess, pendingRetries, runs }) => {
      const isIdle = pendingRetries.length === 0 && runs[0]?.outcome !== 'running'
      return isIdle && lastSuccess?.tick === waitingTick
    })
  await waitFor('the backlog to end', isDone)
  const { sent, refused, warnings } = await seenBy(worker)
  expect(refused.sort()).toEqual(refuseOnce)
  expect(sent.sort()).toEqual(
    [failedTick, waitingTick].flatMap((tick) => reportsOf(table, tick)).sort(),
  )
  expect([warnings, await problemsOf(operator)]).toEqual([[], []])
}

/** Replaces a worker with one whose query hides 15 of 20 rows, and waits until those are overdue. */
async function deployWrongQuery(url: string) {
  // With fewer slots than rows, so short a `graceMs` could cause a warning.
  const settings = { graceMs: 1000, concurrency: 50 }
  const [operator, old] = await Promise.all([startOperator(url), startReports(url, settings)])
  const worker = await startReports(url, settings)
  const table = tableOf(20)
  const [shown, hidden] = [table.slice(0, 5), table.slice(5)]
  await old.call('setRows', { table, once: true })
  await waitFor('every job to be stored', async () => (await operator.jobs()).length === 20)
  await old.call('holdfast', { method: 'close', args: [] })
  const tick = (await operator.jobs())[0]?.nextTick

  await worker.call('setRows', { table: shown })
  const overdue = hidden.map(({ id }) => `job-overdue report:${id}`).sort()
  const isOverdue = async () => (await problemsOf(operator)).join() === overdue.join()
  await waitFor('only the hidden rows to be overdue', isOverdue)
  await keepListing(worker)
  const { sent, warnings } = await seenBy(worker)
  expect([sent.sort(), warnings]).toEqual([reportsOf(shown, tick), []])
  return { operator, worker, table, shown, tick, overdue }
}

async function waitForTicksToEnd(operator: Operator): Promise<void> {
  const hasEnded = async () =>
    (await operator.jobs()).every(({ lastSuccess, skipped }) => lastSuccess ?? skipped[0])
  await waitFor('every tick to succeed or be skipped', hasEnded)
}

async function restoreRows(url: string): Promise<void> {
  const { operator, worker, table, shown, tick, overdue } = await deployWrongQuery(url)
  await worker.call('setRows', { table })
  await waitForTicksToEnd(operator)
  const skips = (await operator.jobs()).flatMap(({ skipped }) => skipped)
  expect(skips).toMatchObject(Array(15).fill({ from: tick, to: tick, reason: 'missed' }))
  await keepListing(worker)
  const { sent, warnings } = await seenBy(worker)
  expect(sent.sort()).toEqual(reportsOf(shown, tick))
  expect(await problemsOf(operator)).toEqual(overdue)
  expect(new Set(warnings)).toEqual(new Set(['job-missed']))
}

async function restoreRowsInDeferral(url: string): Promise<void> {
  const { operator, worker, table, tick } = await deployWrongQuery(url)
  expect(await operator.deferFamily('report')).toEqual({ status: 'changed' })
  await worker.call('setRows', { table })
  await keepListing(worker)
  expect(await operator.resumeFamily('report')).toEqual({ status: 'changed' })
  await waitForTicksToEnd(operator)
  const { sent, warnings } = await seenBy(worker)
  expect(sent.sort()).toEqual(reportsOf(table, tick))
  expect([warnings, await problemsOf(operator)]).toEqual([[], []])
}

function declareIncidents(start: () => Promise<{ url: string } & AsyncDisposable>): void {
  it.each([
    [
      'sends all reports after an outage, although the service refuses some reruns',
      recoverFromOutage,
    ],
    ['reports the ticks of hidden rows as missed when the rows return', restoreRows],
    ['runs the ticks of hidden rows that return during a deferral', restoreRowsInDeferral],
  ])('%s', async (_, incident) => {
    await using server = await start()
    await incident(server.url)
  })
}

describe('on Redis', { tags: ['redis'] }, () => declareIncidents(startServer))
describe('on PostgreSQL', { tags: ['postgresql'] }, () => declareIncidents(startPostgres))
