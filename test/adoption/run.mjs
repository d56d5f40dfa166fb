/**
 * Installs the packed package into typical projects, and uses it there:
 *
 *   npm run adoption                 all projects: takes minutes, installs hundreds of packages
 *   npm run adoption -- jest webpack projects whose name contains an argument
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { projects } from './projects.mjs'

const root = fileURLToPath(new URL('../..', import.meta.url))
const folder = mkdtempSync(join(tmpdir(), 'holdfast-adoption-'))
const STEP_MS = 900_000

// Users do not have the variables that npm and this project set.
const clean = Object.entries(process.env).filter(([name]) => !/^npm_|^NODE_OPTIONS$/.test(name))

/**
 * What went wrong, or undefined.
 * @param {import('./kit.mjs').Project} project
 * @param {Record<string, string | undefined>} env
 */
function faultOf({ name, steps, files = {}, says, never }, env) {
  const home = join(folder, name.replaceAll(/[^a-z0-9]+/gi, '-'))
  mkdirSync(home)
  let last = ''
  for (const step of steps) {
    if (step === 'files') {
      for (const [path, text] of Object.entries(files)) {
        mkdirSync(dirname(join(home, path)), { recursive: true })
        writeFileSync(join(home, path), text)
      }
      continue
    }
    const options = /** @type {const} */ ({ cwd: home, env, encoding: 'utf8', timeout: STEP_MS })
    const { status, stdout, stderr } = spawnSync('bash', ['-c', step], options)
    if (status !== 0) return `${step}\nended with ${status}\n${stdout}${stderr}`
    if (never?.test(stdout + stderr)) return `${step}\nsaid\n${stdout}${stderr}`
    last = stdout
  }
  return says.test(last) ? undefined : `${steps.at(-1)}\nsaid\n${last}`
}

try {
  const clone = join(folder, 'holdfast.git')
  execFileSync('git', ['clone', '--quiet', '--bare', root, clone])
  const pack = ['pack', '--silent', '--ignore-scripts', '--pack-destination', folder]
  execFileSync('npm', pack, { cwd: root })
  const { version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))
  const env = {
    ...Object.fromEntries(clean),
    npm_config_prefer_offline: 'true',
    NO_COLOR: '1',
    // Disable the telemetry of every tool.
    DO_NOT_TRACK: '1',
    ...Object.fromEntries(
      ['ASTRO', 'NEXT', 'NUXT'].map((name) => [`${name}_TELEMETRY_DISABLED`, '1']),
    ),
    TARBALL: join(folder, `holdfast-${version}.tgz`),
    CLONE: clone,
  }
  const words = process.argv.slice(2)
  const chosen = projects.filter(
    ({ name }) => words.length === 0 || words.some((word) => name.includes(word)),
  )
  if (chosen.length === 0) throw new Error(`no project is called ${words.join(' or ')}`)
  let failed = 0
  for (const project of chosen) {
    const start = performance.now()
    const fault = faultOf(project, env)
    const seconds = ((performance.now() - start) / 1000).toFixed(0)
    console.log(`${fault === undefined ? 'works' : 'FAILS'}  ${project.name}  ${seconds} s`)
    if (fault === undefined) continue
    failed += 1
    console.log(fault.replaceAll(/^/gm, '    '))
  }
  console.log(`${chosen.length - failed} of ${chosen.length} work, Node ${process.version}`)
  process.exitCode = failed > 0 ? 1 : 0
} finally {
  rmSync(folder, { recursive: true, force: true })
}
