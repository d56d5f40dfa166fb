import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { readdirSync, readFileSync } from 'node:fs'
import { availableParallelism, cpus, totalmem } from 'node:os'
import { join } from 'node:path'
import { obtain } from '../../scripts/servers/obtain.mjs'
import { coreAssignment } from './cores.mjs'
import { against, libraryFolder, manifestOf } from './library.mjs'
import { findRedis } from './redis.mjs'

/**
 * @typedef {object} Environment What a result depends on. It contains no paths.
 * @property {string} version
 * @property {string} commit
 * @property {string} build A hash of the built code.
 * @property {{ label: string, build: string }[]} [against]
 * @property {string} machine
 * @property {string} software
 * @property {import('./context.mjs').Settings} settings
 */

/**
 * @param {import('./context.mjs').Settings} settings
 * @returns {Promise<Environment>}
 */
export async function describeEnvironment(settings) {
  const versionOf = (server) =>
    server.then(
      ({ version }) => version,
      () => 'unavailable',
    )
  const others = against.map(({ label, folder }) => ({ label, build: hashBuild(folder) }))
  return {
    version: manifestOf(libraryFolder).version,
    commit: process.env.HOLDFAST_BENCH_LIBRARY ? 'unknown (--library)' : currentCommit(),
    build: hashBuild(libraryFolder),
    against: others.length > 0 ? others : undefined,
    machine: `${availableParallelism()} × ${cpus()[0]?.model.trim() ?? 'unknown CPU'} (${coreAssignment}), ${Math.round(totalmem() / 2 ** 30)} GiB, ${process.platform} ${process.arch}`,
    software: `Node ${process.versions.node}, Redis ${await versionOf(findRedis())}, PostgreSQL ${await versionOf(obtain('postgresql'))}`,
    settings,
  }
}

function currentCommit() {
  const options = { cwd: new URL('../..', import.meta.url), encoding: 'utf8', stdio: 'pipe' }
  const git = (...args) => execFileSync('git', args, options).trim()
  try {
    const changes = git('status', '--porcelain', '--', 'src', 'scripts', 'bench/*.mjs')
    return `${git('rev-parse', '--short', 'HEAD')}${changes ? ' with uncommitted changes' : ''}`
  } catch {
    return 'unknown'
  }
}

/** @param {string} folder */
function hashBuild(folder) {
  const hash = createHash('sha256')
  const files = readdirSync(folder, { recursive: true, encoding: 'utf8' })
  for (const file of files.filter((name) => /\.[cm]?js$/.test(name)).sort()) {
    hash.update(file).update(readFileSync(join(folder, file)))
  }
  return hash.digest('hex').slice(0, 12)
}
