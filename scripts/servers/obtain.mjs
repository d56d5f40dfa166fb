/**
 * Obtains real servers without containers and without changing the system. An installed server in
 * a supported version comes first, then the cache, then a download into the cache: from the Debian
 * or Ubuntu archive that this machine already trusts, or from conda-forge.
 */
import { execFile } from 'node:child_process'
import { createHash, randomUUID } from 'node:crypto'
import { existsSync, readdirSync, rmSync } from 'node:fs'
import { mkdir, readdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises'
import { homedir } from 'node:os'
import { basename, delimiter, join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { installFromConda } from './conda.mjs'
import { privateApt, systemArchive } from './debian.mjs'
import { STREAM_MODULE } from './nginx.mjs'
import { launcher, tidy } from './wrappers.mjs'

/**
 * `redis` is any supported version.
 * @typedef {'redis' | `redis-${'6.0' | '6.2' | '7.0' | '8'}` | 'valkey-8' | 'valkey-9'} ServerName
 */
/** @typedef {'postgresql' | 'postgresql-18'} PostgresName */
/** @typedef {'mysql' | 'mysql-8.0' | 'mariadb'} MysqlName */
/** @typedef {'mongodb' | 'mongodb-5.0'} MongodbName */
/**
 * @typedef {ServerName | PostgresName | MysqlName | MongodbName | 'python3-redis' | 'mysql-client'
 *   | 'mariadb-client' | 'pgbouncer' | 'nutcracker' | 'nginx' | 'nginx-stream' | 'haproxy'
 *   | 'iproute2' | 'nftables'} ObtainableName
 */
/**
 * @typedef {object} ServerBinary
 * @property {ObtainableName} name
 * @property {string} version
 * @property {string} bin the executable's absolute path. PostgreSQL's other programs are beside it.
 *   For `python3-redis`, it is a Python that has the library.
 */

const run = promisify(execFile)

const VERSION =
  /(?:\bv=|SQL\) |PgBouncer |nutcracker-|nginx\/| Ver (?:.*Distrib )?| from |version v|iproute2-|nftables v|HAProxy version )(\d+(?:\.\d+){1,2})/

/** @type {Record<string, string>} */
const VERSION_FLAGS = { ip: '-V', nginx: '-V', haproxy: '-v' }

/**
 * `sources` are tried in order until one has an accepted version. `host` is this machine's own
 * Debian or Ubuntu release, `conda:` precedes a conda-forge package, the rest are Debian suites.
 * @type {Record<ObtainableName, import('./debian.mjs').Wanted>}
 */
const CATALOGUE = {
  // The default for tests, some of which configure the server with commands of Redis 7.
  redis: {
    program: 'redis-server',
    alternative: 'valkey-server',
    sources: ['host', 'bookworm', 'conda:redis-server'],
    accepts: (major) => major >= 7,
  },
  'redis-6.0': {
    program: 'redis-server',
    sources: ['bullseye', 'host'],
    accepts: (major, minor) => major === 6 && minor === 0,
  },
  'redis-6.2': {
    program: 'redis-server',
    sources: ['conda:redis-server=6.2'],
    accepts: (major, minor) => major === 6 && minor === 2,
  },
  'redis-7.0': {
    program: 'redis-server',
    sources: ['bookworm', 'host', 'conda:redis-server=7'],
    accepts: (major) => major === 7,
  },
  // conda-forge has a newer one than Debian.
  'redis-8': {
    program: 'redis-server',
    sources: ['conda:redis-server=8', 'trixie', 'host'],
    accepts: (major) => major === 8,
  },
  'valkey-8': {
    program: 'valkey-server',
    sources: ['trixie', 'host', 'conda:valkey-server=8'],
    accepts: (major) => major === 8,
  },
  'valkey-9': {
    program: 'valkey-server',
    sources: ['sid', 'forky', 'host', 'conda:valkey-server=9'],
    accepts: (major) => major >= 9,
  },
  'python3-redis': {
    program: 'python3',
    sources: ['host', 'trixie'],
    accepts: (major) => major >= 4,
  },
  // Not from conda-forge: that build does not start once its folder is moved.
  postgresql: {
    program: 'postgres',
    sources: ['host'],
    accepts: (major) => major >= 13,
  },
  'postgresql-18': {
    program: 'postgres',
    sources: ['sid', 'forky', 'host'],
    accepts: (major) => major >= 18,
  },
  pgbouncer: {
    program: 'pgbouncer',
    sources: ['host', 'trixie'],
    accepts: (major) => major >= 1,
  },
  mariadb: {
    program: 'mariadbd',
    sources: ['host', 'bookworm'],
    accepts: (major, minor) => major > 10 || (major === 10 && minor >= 11),
  },
  mysql: {
    program: 'mysqld',
    sources: ['conda:mysql-server>=8.4'],
    accepts: (major, minor) => major > 8 || (major === 8 && minor >= 4),
  },
  'mysql-8.0': {
    program: 'mysqld',
    sources: ['conda:mysql-server=8.0'],
    accepts: (major, minor) => major === 8 && minor === 0,
  },
  'mariadb-client': {
    program: 'mariadb',
    sources: ['host', 'bookworm'],
    accepts: (major) => major >= 10,
  },
  'mysql-client': {
    program: 'mysql',
    sources: ['conda:mysql-client>=8.4'],
    accepts: (major) => major >= 8,
  },
  mongodb: {
    program: 'mongod',
    sources: ['conda:mongodb>=7'],
    accepts: (major) => major >= 7,
  },
  'mongodb-5.0': {
    program: 'mongod',
    sources: ['conda:mongodb=5.0'],
    accepts: (major, minor) => major === 5 && minor === 0,
  },
  // twemproxy
  nutcracker: {
    program: 'nutcracker',
    sources: ['host', 'bookworm'],
    accepts: () => true,
  },
  nginx: {
    program: 'nginx',
    sources: ['host', 'bookworm'],
    accepts: () => true,
  },
  // nginx with the module that relays TCP connections.
  'nginx-stream': {
    program: 'nginx',
    file: STREAM_MODULE,
    sources: ['host', 'bookworm'],
    accepts: () => true,
  },
  haproxy: {
    program: 'haproxy',
    sources: ['host', 'bookworm'],
    accepts: (major, minor) => major > 2 || (major === 2 && minor >= 4),
  },
  iproute2: {
    program: 'ip',
    sources: ['host', 'bookworm'],
    accepts: (major) => major >= 5,
  },
  nftables: {
    program: 'nft',
    sources: ['host', 'bookworm'],
    accepts: (major) => major >= 1,
  },
}

export const obtainableNames = /** @type {ObtainableName[]} */ (Object.keys(CATALOGUE))

/** @type {readonly ServerName[]} */
export const serverNames = ['redis-7.0', 'redis-8', 'valkey-8', 'valkey-9']

/** @type {Map<string, Promise<ServerBinary>>} */
const obtained = new Map()

/** @returns {string} */
export function cacheFolder() {
  const chosen = process.env['HOLDFAST_SERVERS_DIR']
  if (chosen) return resolve(chosen)
  return join(process.env['XDG_CACHE_HOME'] || join(homedir(), '.cache'), 'holdfast-servers')
}

/**
 * Returns a runnable server: an installed one, else from the cache, else downloaded.
 * @param {ObtainableName} name
 * @returns {Promise<ServerBinary>}
 */
export function obtain(name) {
  const wanted = CATALOGUE[name]
  if (!wanted) {
    const known = obtainableNames.join(', ')
    return Promise.reject(new TypeError(`unknown server ${name}: known are ${known}`))
  }
  let result = obtained.get(name)
  if (!result) {
    result = find(name, wanted)
    obtained.set(name, result)
    result.catch(() => obtained.delete(name))
  }
  return result
}

/**
 * @param {ObtainableName} name
 * @param {import('./debian.mjs').Wanted} wanted
 */
async function find(name, wanted) {
  const known = (await installed(name, wanted)) ?? (await cached(name))
  if (known) return known
  const failures = []
  for (const source of wanted.sources) {
    try {
      if (!source.startsWith('conda:')) return await unpack(name, wanted, source)
      return await installWithConda(name, source.slice('conda:'.length), wanted.program)
    } catch (error) {
      failures.push(`${source}: ${firstLine(error)}`)
    }
  }
  throw new Error(`${name} is not installed and could not be downloaded (${failures.join('; ')})`)
}

/**
 * @param {ObtainableName} name
 * @returns {Promise<ServerBinary | undefined>}
 */
async function cached(name) {
  const folder = join(cacheFolder(), name)
  try {
    const { version } = JSON.parse(await readFile(join(folder, 'server.json'), 'utf8'))
    return { name, version, bin: join(folder, 'bin', CATALOGUE[name].program) }
  } catch {
    return undefined
  }
}

/**
 * @param {ObtainableName} name
 * @param {import('./debian.mjs').Wanted} wanted
 * @returns {Promise<ServerBinary | undefined>}
 */
async function installed(name, wanted) {
  if (wanted.file && !existsSync(wanted.file)) return undefined
  for (const bin of installedPrograms([wanted.program, wanted.alternative].filter(Boolean))) {
    const version = await versionOf(bin)
    if (version && isAccepted(wanted, version)) return { name, version, bin }
  }
  return undefined
}

/**
 * @param {import('./debian.mjs').Wanted} wanted
 * @param {string} version with or without a Debian epoch
 */
function isAccepted(wanted, version) {
  const [, major, minor] = /^(?:\d+:)?(\d+)\.?(\d*)/.exec(version) ?? []
  return wanted.accepts(Number(major), Number(minor))
}

/** @param {string[]} programs */
function installedPrograms(programs) {
  const isRedis = programs.some((program) => program.endsWith('-server'))
  const chosen = isRedis ? process.env['HOLDFAST_REDIS_SERVER'] : undefined
  const folders = (process.env['PATH'] ?? '').split(delimiter).filter(Boolean)
  if (programs.includes('postgres')) folders.push(...postgresFolders())
  folders.push('/usr/sbin')
  const onPath = programs.flatMap((program) => folders.map((folder) => join(folder, program)))
  return [...(chosen ? [resolve(chosen)] : []), ...onPath].filter((bin) => existsSync(bin))
}

/** Debian keeps each version of PostgreSQL apart, and none of them on PATH. */
function postgresFolders() {
  const versions = '/usr/lib/postgresql'
  if (!existsSync(versions)) return []
  return readdirSync(versions)
    .sort((a, b) => Number(b) - Number(a))
    .map((version) => join(versions, version, 'bin'))
}

/** @param {string} bin */
async function versionOf(bin) {
  const python = bin.endsWith('python3')
  const flag = VERSION_FLAGS[basename(bin)] ?? '--version'
  const args = python ? ['-c', 'import redis; print("v=" + redis.__version__)'] : [flag]
  try {
    const { stdout, stderr } = await run(bin, args, { timeout: 10_000 })
    // MariaDB also installs itself as mysqld and mysql.
    if (/mysqld?$/.test(bin) && stdout.includes('MariaDB')) return undefined
    return VERSION.exec(stdout + stderr)?.[1]
  } catch {
    return undefined
  }
}

/**
 * Unpacks into a scratch folder and moves the finished folder into place in one step, so that
 * concurrent runs never see half a server; the run that comes second uses what the first made.
 * @param {ObtainableName} name
 * @param {import('./debian.mjs').Wanted} wanted
 * @param {string} suite
 */
async function unpack(name, wanted, suite) {
  const apt = await aptFor(suite)
  const packages = await apt.closure(
    await rootPackages(name, wanted, apt),
    name === 'python3-redis',
  )
  const main = packages[0]
  if (!main || !isAccepted(wanted, main.version)) {
    throw new Error(`has only ${main?.version ?? 'nothing'}`)
  }

  const build = join(await scratch(), `${name}-${randomUUID()}`)
  const debs = join(build, 'debs')
  await mkdir(debs, { recursive: true })
  await apt.download(packages, debs)
  await verify(packages, debs)
  for (const deb of await readdir(debs))
    await run('dpkg', ['-x', join(debs, deb), join(build, 'root')])
  await rm(debs, { recursive: true })
  await tidy(build)
  const bin = await launcher(build, wanted.program)

  return await keep(name, build, bin, { package: main.version, suite })
}

/**
 * @param {ObtainableName} name
 * @param {string} wanted
 * @param {string} program
 */
async function installWithConda(name, wanted, program) {
  const build = join(await scratch(), `${name}-${randomUUID()}`)
  await installFromConda(build, wanted)
  return await keep(name, build, join(build, 'bin', program), { package: wanted, suite: 'conda' })
}

/**
 * Moves a finished folder into the cache, unless another run was faster.
 * @param {ObtainableName} name
 * @param {string} build
 * @param {string} bin
 * @param {{ package: string, suite: string }} source
 */
async function keep(name, build, bin, source) {
  const version = await versionOf(bin)
  if (!version) throw new Error(`${name} of ${source.suite} was unpacked but does not start`)
  await writeFile(join(build, 'server.json'), `${JSON.stringify({ name, version, ...source })}\n`)
  try {
    await rename(build, join(cacheFolder(), name))
  } catch (error) {
    const { code } = /** @type {NodeJS.ErrnoException} */ (error)
    if (code !== 'ENOTEMPTY' && code !== 'EEXIST') throw error
  }
  const result = await cached(name)
  if (!result) throw new Error(`${join(cacheFolder(), name)} is damaged: delete it and try again`)
  return result
}

/**
 * @param {string} name
 * @param {import('./debian.mjs').Wanted} wanted
 * @param {import('./debian.mjs').Apt} apt
 */
async function rootPackages(name, wanted, apt) {
  if (name === 'postgresql') {
    // The metapackage's version names the major version that this release ships.
    const [meta] = await apt.closure([name], false)
    const major = Number.parseInt(meta?.version ?? '', 10)
    return [`postgresql-${major}`, `postgresql-client-${major}`]
  }
  if (name === 'mariadb-client') return ['mariadb-client-core']
  if (name === 'nginx-stream') return ['nginx', 'libnginx-mod-stream']
  if (name === 'mariadb') return ['mariadb-server-core']
  if (!wanted.program.endsWith('-server')) return [name]
  return [wanted.program, wanted.program.replace('-server', '-tools')]
}

/**
 * @param {import('./debian.mjs').Package[]} packages
 * @param {string} folder
 */
async function verify(packages, folder) {
  const sums = new Set(
    await Promise.all(
      (await readdir(folder)).map(async (deb) =>
        createHash('sha256')
          .update(await readFile(join(folder, deb)))
          .digest('hex'),
      ),
    ),
  )
  for (const { name, version, sha256 } of packages) {
    if (!sums.delete(sha256)) throw new Error(`${name} ${version} does not match its SHA-256`)
  }
  if (sums.size > 0) throw new Error('a package arrived that was not asked for')
}

/** @type {Map<string, Promise<import('./debian.mjs').Apt>>} */
const apts = new Map()

/** @param {string} source `host` or a Debian suite */
function aptFor(source) {
  const archive = systemArchive()
  if (source !== 'host' && archive.distribution !== 'debian') throw new Error('needs Debian')
  const suite = source === 'host' ? archive.codename : source
  let apt = apts.get(suite)
  if (!apt) {
    apt = scratch().then((folder) => privateApt(join(folder, `apt-${suite}`), suite, archive))
    apts.set(suite, apt)
  }
  return apt
}

/** @type {Promise<string> | undefined} */
let scratchFolder

/** Makes this process's own working folder, gone when the process ends. */
function scratch() {
  scratchFolder ??= (async () => {
    const folder = join(cacheFolder(), `.scratch-${process.pid}-${randomUUID()}`)
    await mkdir(folder, { recursive: true })
    process.once('exit', () => rmSync(folder, { recursive: true, force: true }))
    await removeAbandoned()
    return folder
  })()
  return scratchFolder
}

/** Removes working folders that a killed run left behind. */
async function removeAbandoned() {
  const anHourAgo = Date.now() - 3_600_000
  for (const entry of await readdir(cacheFolder())) {
    if (!entry.startsWith('.scratch-')) continue
    const folder = join(cacheFolder(), entry)
    const { mtimeMs } = await stat(folder).catch(() => ({ mtimeMs: Date.now() }))
    if (mtimeMs < anHourAgo) await rm(folder, { recursive: true, force: true })
  }
}

/**
 * @param {unknown} error
 * @returns {string}
 */
export function firstLine(error) {
  const { stderr, message } = /** @type {{ stderr?: string, message?: string }} */ (error)
  const lines = (stderr || message || String(error)).split('\n').map((line) => line.trim())
  return lines.find((line) => line.startsWith('E:')) ?? lines.find(Boolean) ?? 'failed'
}
