/**
 * Runs test/platforms on a Windows build of Node, under Wine:
 *
 *   npm run test:wine -- <node.exe> [options of node --test] [test files]
 *
 * Node 26 has not been tried under Wine. WINEPREFIX selects Wine's folder, and
 * HOLDFAST_TEST_PACKAGE another build of the package.
 */
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs'
import { homedir, tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'

/** @type {(message: string) => never} */
function fail(message) {
  console.error(message)
  process.exit(1)
}

/** Wine shows the Unix file system as drive Z:. @param {string} path */
const windowsPath = (path) => `Z:${resolve(path)}`

const root = fileURLToPath(new URL('..', import.meta.url))
const [nodeExe, ...args] = process.argv.slice(2)
if (nodeExe === undefined || !existsSync(nodeExe)) {
  fail('Pass the path of node.exe from Node 26 for Windows: npm run test:wine -- <node.exe>')
}
if (spawnSync('wine', ['--version']).status !== 0) {
  fail('Wine is not on PATH. Install it with: sudo apt-get install wine wine64')
}

const prefix = resolve(process.env.WINEPREFIX ?? join(homedir(), '.cache/holdfast-wine'))
const env = {
  ...process.env,
  WINEPREFIX: prefix,
  // Otherwise Wine offers to download Mono and Gecko.
  WINEDLLOVERRIDES: 'mscoree,mshtml=',
  WINEDEBUG: '-all',
  HOLDFAST_TEST_WINE: '1',
  HOLDFAST_TEST_PACKAGE: windowsPath(process.env.HOLDFAST_TEST_PACKAGE ?? root),
}
// On drive Z:, the tests would find /bin/bash.
const cwd = join(prefix, 'drive_c')
if (!existsSync(cwd)) {
  mkdirSync(prefix, { recursive: true })
  // Node refuses to start on Wine's default, Windows 7.
  const { status } = spawnSync('wine', ['winecfg', '-v', 'win10'], { env, stdio: 'ignore' })
  if (status !== 0) fail(`Wine could not set up ${prefix}.`)
}

const options = args.filter((arg) => arg.startsWith('-'))
const files = args.filter((arg) => !arg.startsWith('-'))
if (files.length === 0) files.push(join(root, 'test/platforms/*.test.ts'))
const test = ['--no-warnings', '--test', '--test-reporter=spec', ...options]

// Node under Wine cannot write to a Unix pipe.
const folder = mkdtempSync(join(tmpdir(), 'holdfast-wine-'))
const log = join(folder, 'output')
const output = openSync(log, 'a')
const command = [resolve(nodeExe), ...test, ...files.map(windowsPath)]
const wine = spawn('wine', command, { cwd, env, stdio: ['ignore', output, output] })
let report = Buffer.alloc(0)
function print() {
  const printed = report.length
  report = readFileSync(log)
  process.stdout.write(report.subarray(printed))
}
const timer = setInterval(print, 200)
const [status] = await once(wine, 'exit')
clearInterval(timer)
print()
rmSync(folder, { recursive: true })
// `node --test` also succeeds if it finds no test.
process.exitCode = status === 0 && /\bpass [1-9]/.test(String(report)) ? 0 : 1
