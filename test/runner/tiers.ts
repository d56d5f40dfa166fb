import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { globSync } from 'tinyglobby'
import { type ServerName, serverNames } from '../../scripts/servers/obtain.mjs'
import { tagsIn } from './tags.ts'

const root = fileURLToPath(new URL('../../', import.meta.url))

/** Tests that need no server, most of them on the simulated clock. */
const UNIT = [
  'src/**/*.test.ts',
  'test/project/*.test.ts',
  'test/{guarantees/simulation,engines/quorum/simulated}/*.test.ts',
  'test/engines/model/!(owned|redis|redis-batches|sqlite|postgres|postgres-batches|mysql*|mariadb*|mongodb*).test.ts',
  'test/{engines/contract,compat/web-locks}/*memory.test.ts',
  'test/engines/{kit/!(guide),contract/kit}.test.ts',
  'test/guarantees/chaos/{checkers,day/check,sensitivity/bugs}.test.ts',
]

/** Thousands of calls on the simulated clock. Only these cover the core's limits on requests. */
const CORE_LOAD = [
  'src/core/{backpressure/backlog,backpressure/requests,lease/renewal-many}.test.ts',
]

/** The files of `npm run test:all`. Every other test file belongs to `npm test`. */
const EXTENDED = [
  // Matrices of clients, runtimes, shells and other packages
  'test/{ecosystem,opentelemetry}/**',
  'test/compat/**/!(memory).test.ts',
  'test/engines/redis/clients-*',
  'test/package/!(size).test.ts',
  'test/platforms/**',
  'test/engines/postgres/web-locks.test.ts',
  'test/cli/{commands,compile-cache,completion,container,json,make,operator}.test.ts',
  'test/cli/{closed-pipe,multi-user,secrets,signals,status,terminal}.test.ts',
  'test/engines/sqlite/{container,package-copies,permissions}.test.ts',
  // Servers that `npm test` does not need
  'test/engines/{mysql,mongodb}/**',
  'test/cli/mysql-and-mongodb.test.ts',
  'test/engines/contract/{mysql,mariadb,mongodb}*',
  // Models and simulations
  'src/schedule/definition.test.ts',
  'test/engines/model/**',
  'test/guarantees/simulation/{mutants,redis-client,simulation}.test.ts',
  'test/engines/{contract/slow-memory,quorum/simulated/node-lists}.test.ts',
  'test/guarantees/simulation/{busy,operator,operator-triggers,schedule}.test.ts',
  // Load
  'src/schedule/controls-watcher.test.ts',
  'test/**/busy-process.test.ts',
  'test/engines/*/burst.test.ts',
  'test/engines/kit/cost.test.ts',
  'test/engines/postgres/{backend-count,batching,lock-order}.test.ts',
  'test/engines/sqlite/processes.test.ts',
  // Topologies
  'test/{connect,engines/hosted}/**',
  'test/engines/redis/topologies/**',
  'test/engines/contract/{redis,postgres}-*',
  'test/{engines/redis/older-servers,engines/redis/retention,guarantees/polling-order}.test.ts',
  'test/engines/redis/{credentials,diagnosis,fenced-set,handoff-replica,stray-connections}.test.ts',
  'test/cli/{read-only,recovery,replicas,switchover}.test.ts',
  // Fault injection
  'test/guarantees/chaos/**',
  'test/cli/{cron,jobs,lease-loss,max-hold,on-call,outages}.test.ts',
  'test/schedule/**',
  'test/engines/postgres/{blocked-calls,busy-pool,full-disk,sustained-load}.test.ts',
  'test/engines/postgres/recovery/**',
  'test/engines/records/**',
  'test/engines/quorum/failures.test.ts',
  'test/engines/redis/{after-failover,connection-*,server-refusals,time-leases}.test.ts',
  'test/engines/redis/recovery/**',
  'test/engines/sqlite/{disk-full,file-loss,stress}.test.ts',
  // Documentation and tooling
  'test/{bench,cli/demo,docs,examples,runner,support}/**',
]

/** Files that run compilers and package managers. Like unit tests, they tolerate any delay. */
const TOOLING = [
  'test/ecosystem/{docs-site,toolchains}.test.ts',
  'test/package/{api-reports,contents,install}.test.ts',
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
  'test/engines/redis/{after-failover,connect-url,connection-*,diagnosis,errors}.test.ts',
  'test/engines/redis/{handoff,lost-ttl,renewal,server-data,server-refusals}.test.ts',
  'test/engines/redis/clients-{failover,faults,subscriptions,switch}.test.ts',
  'test/engines/redis/recovery/{owned,reclaim,replica-maintenance}.test.ts',
  'test/engines/redis/topologies/{acl,acl-cluster,diagnosis,replicas,sentinel,tls}.test.ts',
  'test/engines/contract/{postgres-pooler,redis,redis-faults,redis-oldest,sqlite}.test.ts',
  'test/engines/postgres/{blocked-calls,busy-pool}.test.ts',
  'test/engines/{quorum/failures,records/redis,mongodb/replica-set}.test.ts',
  'test/cli/{job-controls,outages,switchover}.test.ts',
  'test/{connect/connections,support/roles,support/topologies}.test.ts',
  'test/compat/{redlock/differences,redis-semaphore/conformance}.test.ts',
  'test/docs/service/*.test.ts',
  'test/{docs/cron,ecosystem/mysql/guard,ecosystem/nestjs-scheduled,examples/exactly-once}.test.ts',
]

/** Files that time several processes, but load them little. Two of them run at a time. */
const TIMED = [
  'test/{guarantees/chaos/day/day,cli/lease-loss,cli/demo/scenes,package/runtimes}.test.ts',
  'test/engines/redis/connection-outages.test.ts',
]

/** Files that load many processes. They run last and one at a time. */
const SERIAL = ['test/{guarantees/chaos/chaos,bench/suite,engines/sqlite/stress}.test.ts']

/** Suites whose `describeServers` blocks run on every version, not only the oldest and newest. */
const EVERY_VERSION = [
  'test/engines/{contract,model}/*',
  'test/engines/redis/!(clients-*)',
  'test/engines/redis/clients-switch.test.ts',
]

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
  /** Whether the files pass at a low priority, beside the other groups. */
  readonly isBackground?: true
  /** Whether Vitest has to load `src`, so that a mock applies to it. */
  readonly hasMocks?: true
}

/**
 * Selects the files of the tier `main` or `extended`; without a tier, all of them. `servers` is a
 * comma-separated list that replaces the default Redis. With coverage, `CORE_LOAD` is in `main`.
 */
export function groupsOf(
  tier: string | undefined,
  servers = 'redis',
  hasCoverage = false,
): Group[] {
  const all = find(['{src,test}/**/*.test.ts'])
  const everyVersion = find(EVERY_VERSION)
  const extended = find([...EXTENDED, ...(hasCoverage ? [] : CORE_LOAD)])
  const remaining = new Set(
    all.filter((file) => !tier || extended.includes(file) === (tier === 'extended')),
  )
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
  const isShared = (file: string): boolean =>
    all.includes(file) && !tagsIn(root + file).some((tag) => ISOLATION_TAGS.includes(tag))
  const groups = [
    group('unit', find(UNIT).filter(isShared), { servers: [], isBackground: true, isolate: false }),
    group('unit:isolated', find(UNIT), { servers: [], isBackground: true, hasMocks: true }),
    group('tooling', find(TOOLING), { isBackground: true }),
    group('integration:mocked', mocking, { stage: 'waiting', hasMocks: true }),
    group('serial', find(SERIAL), { stage: 'serial' }),
    group('timed', find(TIMED), { stage: 'timed' }),
    group('integration:waiting', find(WAITING), { stage: 'waiting' }),
    group('integration', find(SHARED).filter(isShared), { isolate: false }),
    group('integration:isolated', all),
  ]
  if (tier !== 'extended') return groups

  const versioned = all.filter((file) => /\bdescribe(Two)?Servers\(/.test(read(file)))
  return [
    ...groups,
    {
      name: 'versions:all',
      files: versioned.filter((file) => everyVersion.includes(file)),
      servers: [...serverNames],
      stage: 'waiting',
      isolate: true,
    },
    {
      name: 'versions:ends',
      files: versioned.filter((file) => !everyVersion.includes(file)),
      servers: ['redis-7.0', 'valkey-9'],
      stage: 'waiting',
      isolate: true,
    },
  ]
}

function read(file: string): string {
  return readFileSync(root + file, 'utf8')
}

function find(patterns: string[]): string[] {
  return globSync(patterns, { cwd: root, ignore: ['**/node_modules/**'] })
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
