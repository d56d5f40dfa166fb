/**
 * Sets up a clone: checks the version of Node.js, and installs the locked dependencies if they are
 * missing or out of date. It uses only the syntax of Node.js 12, so that the check can run there.
 */
import { spawnSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'

const root = new URL('../../', import.meta.url)

/**
 * NODE_ENV=production would omit the tools, and `npm pack` passes on the settings of the project
 * that it runs in. No dependency needs its install script.
 */
const OVERRIDES =
  '--include=dev --include=optional --install-strategy=hoisted --ignore-scripts ' +
  '--no-dry-run --no-engine-strict --no-package-lock-only'

/**
 * @param {string} lockFile
 * @returns {Record<string, { version: string, optional?: boolean }>}
 */
function packagesOf(lockFile) {
  return JSON.parse(readFileSync(new URL(lockFile, root), 'utf8')).packages
}

/** npm writes its record after the packages, so an interrupted installation has none. */
function isInstalled() {
  const record = 'node_modules/.package-lock.json'
  if (!existsSync(new URL(record, root))) return false
  const installed = packagesOf(record)
  return Object.entries(packagesOf('package-lock.json')).every(([path, { version, optional }]) =>
    path in installed
      ? installed[path].version === version && existsSync(new URL(path, root))
      : path === '' || optional,
  )
}

/** @param {string} message */
function fail(message) {
  console.error(message)
  process.exit(1)
}

if (Number.parseInt(process.versions.node, 10) < 26) {
  fail(`Building Holdfast needs Node.js 26 or newer. This is ${process.versions.node}.`)
}

if (!isInstalled()) {
  console.error('Installing the locked dependencies (npm ci)...')
  // On Windows, only a shell can start npm.
  const { status } = spawnSync(`npm ci ${OVERRIDES} --no-audit --no-fund --loglevel=error`, {
    cwd: fileURLToPath(root),
    shell: true,
    stdio: ['ignore', 'ignore', 'inherit'],
  })
  if (status !== 0) fail('npm ci failed. Fix the error above, and run this command again.')
}
