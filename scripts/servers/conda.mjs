/** Installs programs from conda-forge, if micromamba is available. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'

const run = promisify(execFile)

/** Installs run one at a time, because they share micromamba's package cache. */
let previous = Promise.resolve()

/**
 * Installs a package and its dependencies into a separate folder, which can be moved later.
 * Rejects without micromamba, or if conda-forge lacks the package.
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
