/**
 * The script `prepare`: builds dist/ when the package is installed from git. npm warns about a
 * tarball that has this script, so `prepack` builds and removes it, and `postpack` restores it.
 *
 * `npm ci` in a clone is left alone: who works on the project builds with `npm run build` or
 * `npm test`. A project that runs `npm ci` and depends on this repository has another prefix.
 */
const { npm_command: command, npm_config_local_prefix: prefix } = process.env
const isCleanInstall = command === 'ci' || command === 'install-ci-test'

if (!(isCleanInstall && prefix === process.cwd())) await import('./build.mjs')
