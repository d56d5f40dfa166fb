/**
 * The script `prepare`: builds dist/ when the package is packed or installed from git.
 *
 * `npm ci` in a clone only generates the Lua and SQL modules, which editors need for types. A
 * project that runs `npm ci` and depends on this repository has another prefix.
 */
import './embed.mjs'

const { npm_command: command, npm_config_local_prefix: prefix } = process.env
const isCleanInstall = command === 'ci' || command === 'install-ci-test'

// Unlike an installation from git, `npm pack` does not install the build tools of a bare clone.
if (command === 'pack' || command === 'publish') await import('../install/setup.mjs')
if (!(isCleanInstall && prefix === process.cwd())) await import('./build.mjs')
