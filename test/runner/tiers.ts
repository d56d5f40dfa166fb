import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { findFiles } from '../../scripts/build/find-files.mjs'
import { type ServerName, serverNames } from '../../scripts/servers/obtain.mjs'
import { tagsIn } from './tags.ts'

const root = fileURLToPath(new URL('../../', import.meta.url))

const ALL = ['{src,test}/**/*.test.ts']

/** Tests that need no server, most of them on the simulated clock. */
const UNIT = [
  'src/**/*.test.ts',
  'test/project/*.test.ts',
  'test/{guarantees/{backlog,ledger,simulation},engines/quorum/simulated}/*.test.ts',
  'test/engines/model/{kit,memory,pause,quorum-*}.test.ts',
  'test/{engines/contract,compat/web-locks}/*memory.test.ts',
  'test/engines/{kit/*,contract/kit}.test.ts',
  'test/guarantees/chaos/{checkers,day/check,sensitivity/bugs}.test.ts',
]

/** Unit tests, simulated engines, the contract suite, competing processes and `holdfast run`. */
const BASIC = [
  'src/**/*.test.ts',
  'test/engines/contract/{redis,postgres,sqlite,memory}.test.ts',
  'test/{engines/redis/foreign-locks,cli/run}.test.ts',
  'test/cli/{awkward-text,connected-urls}.test.ts',
  'test/engines/{kit/!(cost),quorum/simulated/!(node-lists)}.test.ts',
  'test/engines/contract/{kit,faults-memory,quorum-memory,wrapped-memory}.test.ts',
  'test/compat/web-locks/memory.test.ts',
]

/** Files of `BASIC` that compute for seconds. `npm test` leaves them to CI. */
const SLOW = [
  'src/core/backpressure/{backlog,requests}.test.ts',
  'src/core/{monitors/saturation,status/waits-behind-jobs}.test.ts',
  'src/schedule/requested-retries.test.ts',
  'test/engines/kit/{erasure,kit}.test.ts',
]

/** Slow files that the coverage thresholds do not need. They run several times faster without. */
const UNMEASURED = [
  'src/cli/{long-urls,passwords}.test.ts',
  'src/core/{lease/renewal-many,warnings/failure-series}.test.ts',
  'src/engines/redis/clients/cluster/slot-map.property.test.ts',
  'src/schedule/{late-ticks,claiming/controls-watcher,loop/pacer}.test.ts',
  'src/schedule/families/{family,family-limit,lister,row-plan,slots}.test.ts',
  'src/schedule/planning/{definition,lost-history}.test.ts',
  'test/cli/{awkward-text,connected-urls}.test.ts',
]

/** Like unit tests, these share their workers' modules, which take longer to load than to test. */
const SHARED = ['test/{engines,cli,connect,schedule}/**']

/** The tags that give a file its own process. With `mocks`, Vitest also loads the sources. */
export const ISOLATION_TAGS = ['isolated', 'mocks']

/**
 * Files that use about a third of a core or less, because they mostly wait for leases and timeouts.
 * Many of them run at a time, and apart from the files that compute.
 */
const WAITING = [
  'test/**/busy-process.test.ts',
  'test/engines/hosted/*.test.ts',
  'test/engines/mysql/{blocked-host,dropped-connections}.test.ts',
  'test/engines/redis/{after-failover,connect-url,connection-*,diagnosis,errors}.test.ts',
  'test/engines/redis/{handoff,lost-ttl,renewal,server-data,server-refusals}.test.ts',
  'test/engines/redis/clients-{failover,faults,subscriptions,switch}.test.ts',
  'test/engines/redis/recovery/{idle-owned,owned,reclaim,replica-maintenance}.test.ts',
  'test/engines/redis/topologies/{acl,acl-cluster,diagnosis,replicas,sentinel,tls}.test.ts',
  'test/engines/contract/{postgres-pooler,redis-faults,redis-oldest}.test.ts',
  'test/engines/postgres/{blocked-calls,busy-pool,busy-pooler,idle-polling}.test.ts',
  'test/engines/postgres/{companion,full-pool,pool-lifetime}.test.ts',
  'test/engines/postgres/{guard-deadlock,late-statements,silent-connections}.test.ts',
  'test/{engines/{late-release,slow-replies},ecosystem/{streams,tracing}/*}.test.ts',
  'test/engines/{quorum/failures,records/redis,mongodb/replica-set}.test.ts',
  'test/cli/{job-controls,outages,switchover}.test.ts',
  'test/schedule/recovery-pause.test.ts',
  'test/cli/wrapped/{matrix,waiting}.test.ts',
  'test/{connect/connections,support/servers/roles,support/servers/topologies}.test.ts',
  'test/compat/{redlock/differences,redis-semaphore/conformance}.test.ts',
  'test/{docs/{procedures,service}/*,package/shutdown/!(uncaught)}.test.ts',
  'test/{docs/cron,docs/readme,ecosystem/mysql/guard,ecosystem/nestjs-scheduled,examples/exactly-once}.test.ts',
  'test/examples/tenants-mistakes.test.ts',
  'test/guarantees/chaos/readme/readme.test.ts',
]

/** Files that time several processes, but load them little. Two of them run at a time. */
const TIMED = [
  'test/{guarantees/chaos/day/day,cli/lease-loss,cli/demo/scenes,package/runtimes}.test.ts',
  'test/engines/redis/connection-outages.test.ts',
  'test/guarantees/chaos/{backlog/backlog,network/network}.test.ts',
  // If their clients get no CPU for a second, the server closes the connections as idle.
  'test/package/shutdown/{load,nestjs,poller,recipes,worker}.test.ts',
]

/** Files that load many processes. They run last and one at a time. */
const SERIAL = ['test/{guarantees/chaos/chaos,bench/suite,engines/sqlite/stress}.test.ts']

/** The stages of a run, in order. A stage starts when the previous one has ended. */
export const STAGES = ['computing', 'waiting', 'timed', 'serial'] as const

/** Test files that run with the same settings. */
export interface Group {
  readonly name: string
  readonly files: string[]
  readonly servers: ServerName[]
  readonly stage: (typeof STAGES)[number]
  /** Whether each file gets a new process. */
  readonly isolate: boolean
  /** Whether Vitest has to load `src`, so that a mock applies to it. */
  readonly hasMocks?: true
}

/**
 * Selects the files of a tier; without a tier, every file.
 * - `main` is `npm test`, and `all` is `npm run test:all`: every other file.
 * - `coverage` is `npm test -- --coverage`: `main`, and the slow or isolated files that it needs.
 * - `slow` is every file of `BASIC` that `main` leaves out.
 * - `ci` is what `.ci/run` adds to `coverage`: every other file without the tag `full`.
 */
function filesOf(tier: string | undefined): string[] {
  const all = find(ALL)
  if (!tier) return all
  const [basic, slow, unmeasured] = [find(BASIC), find(SLOW), find(UNMEASURED)]
  const coverage = basic.filter((file) => !unmeasured.includes(file))
  if (tier === 'coverage') return coverage
  // A file with its own process spends a second or more on loading the sources.
  const main = coverage.filter((file) => !slow.includes(file) && !isIsolated(file))
  if (tier === 'slow') return basic.filter((file) => !main.includes(file))
  if (tier === 'main') return main
  if (tier === 'all') return all.filter((file) => !main.includes(file))
  const isFull = (file: string): boolean => /^\/\/ @module-tag full$/m.test(read(file))
  if (tier === 'ci') return all.filter((file) => !coverage.includes(file) && !isFull(file))
  throw new TypeError(
    `Unknown tier "${tier}" in HOLDFAST_TEST_TIER. Use main, slow, coverage, all or ci.`,
  )
}

/** Groups a tier's files. `servers` is a comma-separated list that replaces the default Redis. */
export function groupsOf(tier: string | undefined, servers = 'redis'): Group[] {
  const all = find(ALL)
  const remaining = new Set(filesOf(tier))
  /** A file belongs to the first group that lists it. */
  const group = (name: string, listed: string[], settings: Partial<Group> = {}): Group => ({
    name,
    files: listed.filter((file) => remaining.delete(file)),
    servers: parse(servers),
    stage: 'computing',
    isolate: true,
    ...settings,
  })
  const mocking = all.filter((file) => tagsIn(root + file).includes('mocks'))
  const isShared = (file: string): boolean => all.includes(file) && !isIsolated(file)
  const groups = [
    group('unit', find(UNIT).filter(isShared), { servers: [], isolate: false }),
    // Most of these mock or reload modules, so Vitest transforms the sources for them anyway.
    group('unit:isolated', find(UNIT), { servers: [], hasMocks: true }),
    group('integration:mocked', mocking, { stage: 'waiting', hasMocks: true }),
    group('serial', find(SERIAL), { stage: 'serial' }),
    group('timed', find(TIMED), { stage: 'timed' }),
    group('integration:waiting', find(WAITING), { stage: 'waiting' }),
    group('integration', find(SHARED).filter(isShared), { isolate: false }),
    group('integration:isolated', all),
  ]
  if (tier !== 'all') return groups

  const files = all.filter((file) => /\bdescribe(Two)?Servers\(/.test(read(file)))
  return [...groups, group('versions', [], { files, servers: [...serverNames], stage: 'waiting' })]
}

function isIsolated(file: string): boolean {
  return tagsIn(root + file).some((tag) => ISOLATION_TAGS.includes(tag))
}

function read(file: string): string {
  return readFileSync(root + file, 'utf8')
}

const found = new Map<string[], string[]>()

function find(patterns: string[]): string[] {
  return found.getOrInsertComputed(patterns, () => findFiles(root, patterns))
}

function parse(list: string): ServerName[] {
  const known: ServerName[] = ['redis', 'redis-6.0', 'redis-6.2', ...serverNames]
  return list.split(',').map((name) => {
    const server = known.find((one) => one === name.trim())
    if (server) return server
    throw new TypeError(
      `Unknown server "${name}" in HOLDFAST_TEST_SERVERS. Use ${known.join(', ')}.`,
    )
  })
}
