/**
 * `.ci/run --latest`: tests the last commit with the latest release of every supported client,
 * ORM and framework. It works in a temporary clone, which it keeps if a step fails. Arguments
 * replace the list of tests.
 */
import { execFileSync } from 'node:child_process'
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

/** The root's clients besides its peer dependencies. Its other packages are tools or are bundled. */
const CLIENTS = /^(ioredis|redis|postgres|@opentelemetry\/.*)$/

/** The tests are written for the locked versions of these. */
const TOOLS = ['@types/node', 'fast-check']

/** These folders of test/ecosystem stand for earlier major versions. */
const OLDER = ['older-drivers', 'nestjs', 'mongodb']

const TESTS = [
  'test/ecosystem',
  'test/engines/redis/clients',
  'test/engines/redis/connection-',
  'test/engines/mongodb',
  'test/engines/mysql',
  ...['postgres', 'mysql', 'mongodb', 'sqlite'].map((name) => `test/engines/contract/${name}.test`),
  'test/examples/examples',
  'opentelemetry/',
]

const clone = mkdtempSync(join(tmpdir(), 'holdfast-latest-'))

/**
 * @param {string} folder
 * @param {string} command
 * @param {string[]} args
 */
function run(folder, command, ...args) {
  console.log(`${join(clone, folder)}$ ${command} ${args.join(' ')}`)
  // Peer ranges lag behind new releases, and npm would refuse to install those.
  const npm = { npm_config_force: 'true', npm_config_loglevel: 'error' }
  // Without CI, tests whose packages cannot be installed are skipped, and the run passes.
  const env = { ...process.env, ...npm, CI: 'true' }
  execFileSync(command, args, { cwd: join(clone, folder), env, stdio: 'inherit' })
}

/** @param {string} folder */
function update(folder) {
  const manifest = JSON.parse(readFileSync(join(clone, folder, 'package.json'), 'utf8'))
  const wanted = Object.entries({ ...manifest.dependencies, ...manifest.devDependencies })
    .filter(([name]) => folder !== '.' || name in manifest.peerDependencies || CLIENTS.test(name))
    // An alias stands for one major version.
    .filter(([name, version]) => !version.startsWith('npm:') && !TOOLS.includes(name))
    // Prisma 8 has other packages, and its own test.
    .map(([name, version]) => `${name}@${/prisma.*@7\./.test(`${name}@${version}`) ? 7 : 'latest'}`)
  run(
    folder,
    'npm',
    'install',
    '--save-exact',
    '--package-lock-only',
    '--ignore-scripts',
    '--no-audit',
    ...wanted,
  )
}

run('.', 'git', 'clone', '--quiet', fileURLToPath(new URL('../..', import.meta.url)), '.')
const nested = readdirSync(join(clone, 'test/ecosystem'))
  .filter((name) => !OLDER.includes(name))
  .map((name) => `test/ecosystem/${name}`)
  .filter((folder) => existsSync(join(clone, folder, 'package.json')))
for (const folder of ['.', 'test/ecosystem', ...nested]) update(folder)
run('.', 'git', '--no-pager', 'diff', '--unified=0', '*package.json')
run('.', 'npm', 'ci')
run('.', 'npm', 'run', 'build')
run('.', 'npx', 'vitest', 'run', ...(process.argv.length > 2 ? process.argv.slice(2) : TESTS))
rmSync(clone, { recursive: true })
