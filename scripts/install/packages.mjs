/** Installs the repository's side packages on demand, so that `npm ci` in the root stays small. */
import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { copyFile, readFile } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'

const root = fileURLToPath(new URL('../..', import.meta.url))

/**
 * Runs `npm ci` in a folder of the repository, unless its lock file is already installed.
 * @param {string} folder
 * @param {() => void} [onInstall]
 */
export async function installPackage(folder, onInstall) {
  const cwd = join(root, folder)
  const wanted = join(cwd, 'package-lock.json')
  const installed = join(cwd, 'node_modules/.installed-lock.json')
  if (existsSync(installed) && (await readFile(installed)).equals(await readFile(wanted))) return
  onInstall?.()
  /** @param {string} cacheFlag */
  const install = (cacheFlag) =>
    promisify(execFile)('npm', ['ci', cacheFlag, '--ignore-scripts', '--no-audit', '--no-fund'], {
      cwd,
    })
  await install('--prefer-offline').catch((error) => {
    // npm's cached list of a package's versions can be older than the lock file.
    if (!error.stderr?.includes('ETARGET')) throw error
    return install('--prefer-online')
  })
  await copyFile(wanted, installed)
}

/**
 * Loads a dependency of the package in that folder, installing it first if necessary.
 * @param {string} folder
 * @param {string} name
 * @returns {Promise<unknown>}
 */
export async function requireFrom(folder, name) {
  await installPackage(folder, () => console.error(`Installing the dependencies of ${folder}`))
  return createRequire(join(root, folder, 'package.json'))(name)
}
