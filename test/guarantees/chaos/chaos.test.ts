// @module-tag linux
// @module-tag cc
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { fileURLToPath } from 'node:url'
import { describe, expect, it, type TestContext } from 'vitest'
import { releasePackage } from '../../support/package/release.ts'
import { NEWEST_RELEASE } from '../../support/package/releases.ts'
import { faults, topologies, workloads } from './catalog.ts'
import { KIT_WORKLOADS } from './draw.ts'
import { countHandovers, versionOf } from './queries.ts'
import { explain, summary } from './report.ts'
import { run } from './run.ts'

const ROOT = fileURLToPath(new URL('../../..', import.meta.url))
const timeout = 600_000
const servers = {
  tags: ['postgresql', 'pgbouncer', 'redis-7.0', 'redis-8', 'valkey-8', 'valkey-9'],
}

/** A topology, a seed, the settings that the seed draws, and faults that must each occur. */
type Row = readonly [string, number, string, string]

/** Its deployments alternate between the newest release and the current build. */
const WITH_RELEASE: readonly Row[] = [
  ['sqlite', 1, '', 'file-locked kill-all blocked-event-loop forced-release deployment'],
]

const EVERY_COMMIT: readonly Row[] = [
  ['sentinel', 4, 'default', 'failover replica-disconnected clients-killed process-clock-step'],
]

const FULL_RUN: readonly Row[] = [
  ['postgres', 1, 'synchronous', 'failover crash replica-stalled server-timeouts suspend'],
  ['cluster', 4, 'default', 'failover resharding replica-disconnected graceful-restart'],
  ['redis', 1, 'default', 'slow-restart server-replaced partition lost-replies kill'],
  ['redis-replica', 1, 'default', 'failover crash replica-disconnected connections-refused'],
  ['postgres', 2, '', 'clean-restart backends-terminated pooler-restart long-transaction kill'],
  [
    'redis',
    5,
    'default',
    'flushall eviction key-overwritten server-clock-step read-only memory-full',
  ],
  ['quorum', 9, 'default', 'crash busy-script permissions-revoked idle-timeout server-suspended'],
  [
    'redis-proxy',
    1,
    '',
    'connections-cut slow-network half-close lost-requests lost-notifications',
  ],
  ['redis-replica', 6, 'wait', 'switchover deployment hung-work script-flush'],
  ['cluster-address', 3, 'default', 'switchover graceful-restart'],
  ['cluster', 3, 'grant', 'takeover kill'],
  ['sentinel', 14, 'grant, confirmed', 'split-brain'],
]

/** Enough to show two holders. With all workloads, confirming each grant saturates two cores. */
const SPLIT_WORKLOADS = ['standoff', 'lead']

/** These run only the ledger of `onceIn`, so that it makes many payments between the faults. */
const PAYMENT_FAULTS = 'crash failover kill connections-cut'

/** Listed apart, so that the others run on a machine that cannot get these servers. */
const HAPROXY: Row = ['redis-haproxy', 1, 'default', 'failover server-replaced lost-replies']
const MYSQL: Row = ['mysql', 4, 'mysql', 'failover sessions-killed partition']
const MARIADB: Row = ['mariadb', 1, 'mariadb', 'crash global-read-lock suspend']
const MONGODB: Row = [
  'mongodb',
  2,
  'mongodb',
  'step-down election rollback primary-isolated secondary-down',
]

it('runs every workload on an engine built on the kit', () => {
  expect(new Set(Object.values(KIT_WORKLOADS).flat())).toEqual(new Set(workloads.keys()))
})

it('selects every topology and fault', () => {
  const rows = [...WITH_RELEASE, ...EVERY_COMMIT, ...FULL_RUN, HAPROXY, MYSQL, MARIADB, MONGODB]
  expect(new Set(rows.map(([topology]) => topology))).toEqual(new Set(topologies.keys()))
  expect(new Set(rows.flatMap((row) => row[3].split(' ')))).toEqual(new Set(faults.keys()))
})

async function check(
  [topology, seed, settings, names]: Row,
  { expect }: TestContext,
  release?: string,
): Promise<void> {
  const libraries = { current: ROOT, release }
  const special = { 'split-brain': SPLIT_WORKLOADS, [PAYMENT_FAULTS]: ['payments'] }[names]
  const only = special ?? KIT_WORKLOADS[topology]
  const selection = { workloads: only, faults: names.split(' ') }
  const result = await run({ topology, seed, libraries, rounds: 1, roundMs: 8000, ...selection })
  console.log(summary(result))
  expect(explain(result)).toBe('')
  expect(result.description).toMatch(new RegExp(`\\b${settings}`))
  const completed = result.history.injections.filter(({ error }) => error === undefined)
  expect(new Set(completed.map(({ fault }) => fault))).toEqual(new Set(selection.faults))
  const { history } = result
  if (names === PAYMENT_FAULTS) {
    expect(history.operations.filter(({ output }) => output).length).toBeGreaterThan(20)
    return
  }
  if (topology === HAPROXY[0]) expect(countHandovers(history), 'handovers').toBeGreaterThan(0)
  const versions = new Set(
    history.leases.map(({ operation }) => versionOf(history, operation.process)),
  )
  expect(versions.size, 'versions that held a lease').toBe(release === undefined ? 1 : 2)
}

const TITLE = 'has no violation on %s with seed %i: %s %s'

it.concurrent.for(WITH_RELEASE)(TITLE, { tags: ['releases'], timeout }, async (row, test) => {
  await check(row, test, await releasePackage(NEWEST_RELEASE))
})
it.concurrent.for(EVERY_COMMIT)(TITLE, { ...servers, timeout }, check)
it.concurrent.for(FULL_RUN)(TITLE, { tags: ['full', ...servers.tags], timeout }, check)
it.concurrent.for([HAPROXY])(TITLE, { tags: ['full', 'haproxy', ...servers.tags], timeout }, check)

it.concurrent('detects a package whose processes do not share locks', {
  tags: ['full'],
  timeout,
}, async (test) => {
  const current = mkdtempSync(`${tmpdir()}/holdfast-broken-`)
  const broken = `const real = require('node:module').createRequire(${JSON.stringify(`${ROOT}/`)})
    module.exports = { ...real('holdfast'), connect: () => real('holdfast').connect('memory:') }
    if (process.argv[1].endsWith('main.mjs')) setTimeout(() => Promise.reject(new Error('lost')))`
  writeFileSync(`${current}/index.cjs`, broken)
  writeFileSync(`${current}/package.json`, '{ "name": "holdfast", "exports": "./index.cjs" }')
  const selection = { workloads: ['lead', 'once'], faults: ['hung-work'] }
  const timing = { rounds: 1, roundMs: 15_000 }
  const result = await run({
    topology: 'sqlite',
    seed: 1,
    libraries: { current },
    ...timing,
    ...selection,
  })
  for (const folder of [current, result.folder]) rmSync(folder, { recursive: true, force: true })
  const checks = new Set(result.violations.map(({ check }) => check))
  test.expect([...checks]).toEqual(test.expect.arrayContaining(['overlap', 'repeat', 'liveness']))
  test.expect(explain(result)).toMatch(/--topology sqlite --seed 1\b[^]*token \d+ valid/)
})

describe('payments', () => {
  const tags = {
    postgres: ['postgresql', 'pgbouncer'],
    mysql: ['mysql', 'mysql-8.0'],
    mariadb: ['mariadb'],
  }
  for (const [topology, needs] of Object.entries(tags)) {
    const row: Row = [topology, 2, '', PAYMENT_FAULTS]
    it.concurrent.for([row])(TITLE, { tags: ['full', ...needs], timeout }, check)
  }
})

// These run after the others, because polling waiters and three MongoDB members need more CPU.
describe('engines built on the kit', () => {
  // Three MongoDB members beside the other servers starve the processes on a small machine.
  it.for([MONGODB])(TITLE, { tags: ['full', 'mongodb'], timeout }, check)
  it.concurrent.for([MYSQL])(TITLE, { tags: ['full', 'mysql'], timeout }, check)
  it.concurrent.for([MARIADB])(TITLE, { tags: ['full', 'mariadb'], timeout }, check)
})
