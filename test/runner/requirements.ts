import { spawnSync } from 'node:child_process'
import { obtainPromtool } from '../../scripts/dashboard/prometheus.mjs'
import { obtainNode, obtainRuntime } from '../../scripts/install/nodes.mjs'
import { installPackage } from '../../scripts/install/packages.mjs'
import { type MysqlName, type ObtainableName, obtain } from '../../scripts/servers/obtain.mjs'
import { advisories } from '../package/audit.ts'
import { chromiumPath } from '../support/clients/chromium.ts'
import { requireReleases } from '../support/package/releases.ts'
import { NODE_VERSIONS, OTHER_RUNTIMES } from '../support/package/runtimes.ts'
import { isInstalled, unpacked } from '../support/servers/unpacked.ts'

/** Something that tests need from the machine. A test declares it with the tag of the same name. */
export interface Requirement {
  /** Finds or downloads it and may return its version. Throws if it is unavailable. */
  readonly prepare: () => Promise<string | void> | void
  /** How to get it: a command if there is one. */
  readonly remedy: string
  /** It cannot be installed, so its absence is reported but does not fail CI. */
  readonly isPlatform?: true
}

function install(apt: string, brew = apt): string {
  return process.platform === 'darwin' ? `brew install ${brew}` : `sudo apt-get install ${apt}`
}

function conda(spec: string): string {
  return `micromamba install -c conda-forge ${spec}`
}

/** The tests freeze and stop servers with signals, and run shell scripts. */
function posix(requirement: Requirement): Requirement {
  if (process.platform !== 'win32') return requirement
  return {
    prepare: () => demand(false, 'needs POSIX signals, files or programs'),
    remedy: 'install WSL with `wsl --install`, and run the tests there',
    isPlatform: true,
  }
}

function server(name: ObtainableName, remedy: string): Requirement {
  return posix({ prepare: async () => (await obtain(name)).version, remedy })
}

function mysqlServer(name: MysqlName, remedy: string): Requirement {
  return posix({
    async prepare() {
      const binary = await obtain(name)
      // Imported here because it loads the driver, which most runs do not need.
      const { dataTemplate } = await import('../support/servers/mysql.ts')
      await dataTemplate(binary)
      return binary.version
    },
    remedy,
  })
}

function program(name: string, remedy = install(name)): Requirement {
  return posix({ prepare: () => demand(isInstalled(name), `${name} is not on PATH`), remedy })
}

function shell(name: 'zsh' | 'fish'): Requirement {
  return {
    prepare() {
      if (isInstalled(name)) return
      // An unpacked shell has to be mounted over /usr.
      demand(isPrivileged(), `${name} is not on PATH`)
      unpacked(name)
    },
    remedy: install(name),
  }
}

function packages(folder: string): Requirement {
  return { prepare: () => installPackage(folder), remedy: `npm ci --prefix ${folder}` }
}

/** Several tags can need one runtime, and set-up prepares them concurrently. */
const obtainedRuntimes = new Map<string, Promise<string>>()

function runtimes(...names: string[]): Requirement {
  function obtainOnce(name: string): Promise<string> {
    const isNode = name !== 'bun' && name !== 'deno'
    const path = obtainedRuntimes.get(name) ?? (isNode ? obtainNode(name) : obtainRuntime(name))
    obtainedRuntimes.set(name, path)
    return path
  }
  return {
    prepare: async () => void (await Promise.all(names.map(obtainOnce))),
    remedy: `node scripts/install/nodes.mjs ${names.length > 1 ? '<version | bun | deno>' : names[0]}`,
  }
}

/** Root in an unprivileged container can neither mount nor create namespaces. */
function isPrivileged(): boolean {
  const args = ['--mount', '--pid', '--fork', 'true']
  return process.getuid?.() === 0 && spawnSync('unshare', args).status === 0
}

function demand(condition: boolean, problem: string): void {
  if (!condition) throw new Error(problem)
}

export const REQUIREMENTS: Readonly<Record<string, Requirement>> = {
  redis: server('redis', install('redis-server', 'redis')),
  'redis-6.0': server('redis-6.0', 'set HOLDFAST_REDIS_SERVER to a redis-server 6.0'),
  'redis-6.2': server('redis-6.2', conda('redis-server=6.2')),
  'redis-7.0': server('redis-7.0', conda('redis-server=7')),
  'redis-8': server('redis-8', conda('redis-server=8')),
  'valkey-8': server('valkey-8', conda('valkey-server=8')),
  'valkey-9': server('valkey-9', conda('valkey-server=9')),
  postgresql: server('postgresql', install('postgresql')),
  'postgresql-18': server('postgresql-18', conda('postgresql=18')),
  pgbouncer: server('pgbouncer', install('pgbouncer')),
  mariadb: mysqlServer('mariadb', install('mariadb-server', 'mariadb')),
  mysql: mysqlServer('mysql', conda('mysql-server')),
  'mysql-8.0': mysqlServer('mysql-8.0', conda('mysql-server=8.0')),
  'mariadb-client': server('mariadb-client', install('mariadb-client', 'mariadb')),
  'mysql-client': server('mysql-client', conda('mysql-client')),
  mongodb: server('mongodb', conda('mongodb')),
  'mongodb-5.0': server('mongodb-5.0', conda('mongodb=5.0')),
  nutcracker: server('nutcracker', install('nutcracker')),
  nginx: server('nginx', install('nginx')),
  'nginx-stream': server('nginx-stream', install('libnginx-mod-stream')),
  haproxy: server('haproxy', install('haproxy')),
  iproute2: server('iproute2', install('iproute2')),
  nftables: server('nftables', install('nftables')),
  'python3-redis': server('python3-redis', 'python3 -m pip install redis'),
  prometheus: {
    // This also obtains the server.
    prepare: async () => void (await obtainPromtool()),
    remedy: install('prometheus'),
  },
  bun: runtimes('bun'),
  deno: runtimes('deno'),
  runtimes: runtimes(...NODE_VERSIONS, ...OTHER_RUNTIMES),
  chromium: { prepare: () => void chromiumPath(), remedy: install('chromium') },
  cc: program('cc', install('gcc')),
  make: program('make'),
  python3: program('python3'),
  openssl: program('openssl'),
  zsh: shell('zsh'),
  fish: shell('fish'),
  cron: { prepare: () => void unpacked('cron'), remedy: 'sudo apt-get update' },
  busybox: { prepare: () => void unpacked('busybox'), remedy: 'sudo apt-get update' },
  ecosystem: packages('test/ecosystem'),
  'older-drivers': packages('test/ecosystem/older-drivers'),
  prisma8: packages('test/ecosystem/prisma8'),
  'mongodb-clients': packages('test/ecosystem/mongodb'),
  'oldest-nestjs': packages('test/ecosystem/nestjs'),
  medusa: packages('test/ecosystem/medusa'),
  pm2: packages('test/ecosystem/pm2'),
  tracing: packages('test/ecosystem/tracing'),
  vercel: packages('test/ecosystem/vercel'),
  transactional: packages('test/ecosystem/transactional'),
  'tenants-example': packages('examples/tenants'),
  'bench-tools': packages('bench'),
  'doc-tools': packages('docs/site'),
  releases: { prepare: requireReleases, remedy: 'git fetch --unshallow' },
  'npm-audit': {
    prepare: async () => void (await advisories([])),
    remedy: 'use a registry that supports npm audit',
    isPlatform: true,
  },
  posix: posix({ prepare: () => {}, remedy: '' }),
  linux: {
    prepare: () => demand(process.platform === 'linux', 'needs /proc and util-linux'),
    remedy: 'run the tests on Linux',
    isPlatform: true,
  },
  root: {
    prepare: () => demand(isPrivileged(), 'this user cannot mount or create namespaces'),
    remedy: 'run the tests as root on Linux',
    isPlatform: true,
  },
}
