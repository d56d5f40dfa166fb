import { spawnSync } from 'node:child_process'
import { existsSync, readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { installPackage } from '../../scripts/install/packages.mjs'
import { entryPoint, libraryFolder } from './library.mjs'

const root = fileURLToPath(new URL('../..', import.meta.url))

/** Builds the library if it is out of date or `rebuild` is set, and installs the other libraries. */
export async function prepare({ log, peers, build, rebuild }) {
  if (build && (rebuild || isStale())) {
    log('building the library')
    run('npm', ['run', 'build', '--silent'], root)
  }
  if (peers)
    await installPackage('bench', () =>
      log('installing the other libraries into bench/node_modules'),
    )
}

function isStale() {
  const built = fileURLToPath(entryPoint(libraryFolder))
  if (!existsSync(built)) return true
  const at = statSync(built).mtimeMs
  return readdirSync(join(root, 'src'), { recursive: true }).some((file) => {
    const source = !file.endsWith('.test.ts') && /\.(tsx?|lua|sql)$/.test(file)
    return source && statSync(join(root, 'src', file)).mtimeMs > at
  })
}

function run(command, args, cwd) {
  const { status, stdout, stderr, error } = spawnSync(command, args, { cwd, encoding: 'utf8' })
  if (status === 0) return
  const output = [error?.message, stdout, stderr].filter(Boolean).join('\n')
  throw new Error(`${command} ${args.join(' ')} failed in ${cwd}:\n${output}`)
}
