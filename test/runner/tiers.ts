import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { globSync } from 'tinyglobby'
import { type ServerName, serverNames } from '../../scripts/servers/obtain.mjs'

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

/**
 * Unit tests share their workers' modules, because loading them costs more than most tests do.
 * These replace modules or globals, or depend on a module's initial state.
 */
const ISOLATED = [
  'src/{index,system/clock,system/timers,core/lease/usage-error}.test.ts',
  // It uses up the process's allowance of warnings.
  'src/core/options/option-names.test.ts',
  'src/engines/{redis/clients/protocol/write-order,sqlite/disk/preflight}.test.ts',
]

/** The files of `npm run test:all`. Every other test file belongs to `npm test`. */
const EXTENDED = [
  // Matrices of clients, runtimes, shells and other packages
  'test/{ecosystem,opentelemetry}/**',
  'test/compat/**/!(memory).test.ts',
  'test/engines/redis/clients-*',
  'test/package/!(size).test.ts',
  'test/engines/postgres/web-locks.test.ts',
  'test/cli/{commands,compile-cache,completion,container,json,make,operator}.test.ts',
  'test/cli/{closed-pipe,multi-user,secrets,signals,status,terminal}.test.ts',
  'test/engines/sqlite/{container,package-copies,permissions}.test.ts',
  // Servers that `npm test` does not need
  'test/engines/{mysql,mongodb}/**',
  'test/cli/mysql-and-mongodb.test.ts',
  'test/engines/contract/{mysql,mariadb,mongodb}*',
  // Models and simulations
  'test/engines/model/**',
  'test/guarantees/simulation/{mutants,redis-client,simulation}.test.ts',
  'test/engines/{contract/slow-memory,quorum/simulated/node-lists}.test.ts',
  'test/guarantees/simulation/{busy,operator,schedule}.test.ts',
  // Load
  'test/engines/*/burst.test.ts',
  'test/engines/kit/cost.test.ts',
  'test/engines/postgres/{backend-count,batching,busy-process,lock-order}.test.ts',
  'test/engines/sqlite/processes.test.ts',
  // Topologies
  'test/connect/**',
  'test/engines/redis/topologies/**',
  'test/engines/contract/{redis,postgres}-*',
  'test/{engines/redis/older-servers,engines/redis/retention,guarantees/polling-order}.test.ts',
  'test/engines/redis/{credentials,diagnosis,fenced-set,handoff-replica,stray-connections}.test.ts',
  'test/cli/{read-only,recovery,replicas,switchover}.test.ts',
  // Fault injection
  'test/guarantees/chaos/**',
  'test/cli/{jobs,lease-loss,outages}.test.ts',
  'test/schedule/**',
  'test/engines/postgres/{blocked-calls,busy-pool,full-disk,sustained-load}.test.ts',
  'test/engines/postgres/recovery/**',
  'test/engines/records/**',
  'test/engines/quorum/{busy-process,failures}.test.ts',
  'test/engines/redis/{after-failover,connection-*,server-refusals,time-leases}.test.ts',
  'test/engines/redis/recovery/**',
  'test/engines/sqlite/{disk-full,file-loss,stress}.test.ts',
  // Documentation and tooling
  'test/{bench,cli/demo,docs,examples,runner,support}/**',
]

/** Files that load or time many processes. They run last and one at a time. */
const SERIAL = [
  'test/guarantees/chaos/{chaos,day/day}.test.ts',
  'test/{bench/suite,cli/lease-loss,cli/demo/scenes,package/runtimes}.test.ts',
  'test/engines/sqlite/stress.test.ts',
]

/** Suites whose `describeServers` blocks run on every version, not only the oldest and newest. */
const EVERY_VERSION = [
  'test/engines/{contract,model}/*',
  'test/engines/redis/!(clients-*)',
  'test/engines/redis/clients-switch.test.ts',
]

/** Test files that run with the same settings. */
export interface Group {
  readonly name: string
  readonly files: string[]
  readonly servers: ServerName[]
}

/**
 * Selects the files of the tier `main` or `extended`; without a tier, all of them. `servers` is a
 * comma-separated list that replaces the default Redis.
 */
export function groupsOf(tier: string | undefined, servers = 'redis'): Group[] {
  const all = find(['{src,test}/**/*.test.ts'])
  const [unit, extended, everyVersion] = [find(UNIT), find(EXTENDED), find(EVERY_VERSION)]
  const [isolated, serial] = [find(ISOLATED), find(SERIAL)]
  const selected = all.filter((file) => !tier || extended.includes(file) === (tier === 'extended'))
  const groups: Group[] = [
    {
      name: 'unit',
      files: selected.filter((file) => unit.includes(file) && !isolated.includes(file)),
      servers: [],
    },
    {
      name: 'unit:isolated',
      files: selected.filter((file) => isolated.includes(file)),
      servers: [],
    },
    {
      name: 'integration',
      files: selected.filter((file) => !unit.includes(file) && !serial.includes(file)),
      servers: parse(servers),
    },
    {
      name: 'serial',
      files: selected.filter((file) => serial.includes(file)),
      servers: parse(servers),
    },
  ]
  if (tier !== 'extended') return groups

  const versioned = all.filter((file) =>
    /\bdescribe(Two)?Servers\(/.test(readFileSync(root + file, 'utf8')),
  )
  return [
    ...groups,
    {
      name: 'versions:all',
      files: versioned.filter((file) => everyVersion.includes(file)),
      servers: [...serverNames],
    },
    {
      name: 'versions:ends',
      files: versioned.filter((file) => !everyVersion.includes(file)),
      servers: ['redis-7.0', 'valkey-9'],
    },
  ]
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
