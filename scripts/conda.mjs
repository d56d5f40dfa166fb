/** Programs of conda-forge, where micromamba is installed. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'

const run = promisify(execFile)

/** Installs run one at a time, because they share micromamba's package cache. */
let previous = Promise.resolve()

/**
 * Installs a package with all that it needs into a folder of its own, which can be moved later.
 * Rejects without micromamba, and where conda-forge lacks the package.
 * @param {string} folder
 * @param {string} wanted such as `nodejs=24`
 */
export async function installFromConda(folder, wanted) {
  const channel = ['--channel', 'conda-forge', '--override-channels']
  const options = ['--yes', '--quiet', '--no-rc', '--prefix', folder, ...channel]
  const install = () => run('micromamba', ['create', ...options, wanted])
  previous = previous.then(install, install)
  await previous
}
