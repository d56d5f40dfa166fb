/**
 * Installs a Node.js and an npm into a folder, whose `bin` then goes first on PATH. A version can be
 * exact, a major version or `latest`.
 *
 *   node scripts/install/toolchain.mjs <folder> <Node.js version> <npm version>
 */
import { execFileSync } from 'node:child_process'
import { mkdirSync, symlinkSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { obtainNode } from './nodes.mjs'

const [target, node, npm] = process.argv.slice(2)
if (!target || !node || !npm)
  throw new Error('Pass a folder, a Node.js version and an npm version.')
const folder = resolve(target)
const bin = join(folder, 'bin')
mkdirSync(bin, { recursive: true })

// The shared cache would keep yesterday's latest version.
if (node === 'latest') process.env['HOLDFAST_SERVERS_DIR'] = folder
// Only this program is linked, because those beside it, such as openssl, must not replace the system's.
symlinkSync(await obtainNode(node), join(bin, 'node'))
// A global installation would refuse an npm that the running Node.js is too old for.
const flags = ['--prefix', folder, '--no-audit', '--no-fund', '--loglevel=error']
execFileSync('npm', ['install', ...flags, `npm@${npm}`], { stdio: ['ignore', 'ignore', 'inherit'] })
for (const name of ['npm', 'npx']) {
  symlinkSync(join(folder, 'node_modules/.bin', name), join(bin, name))
}

/** @type {(...args: string[]) => string} */
const print = (...args) => execFileSync(join(bin, 'node'), args, { encoding: 'utf8' }).trim()
console.log(`node ${print('--version')}, npm ${print(join(bin, 'npm'), '--version')}`)
