// @module-tag redis
// @module-tag runtimes

import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import {
  copyFileSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { obtainNode, obtainRuntime } from '../../scripts/install/nodes.mjs'
import { cleanEnvironment, manifest, root } from '../support/package/packed.ts'
import { NODE_VERSIONS, OTHER_RUNTIMES } from '../support/package/runtimes.ts'
import { type RunningServer, startServer } from '../support/servers/servers.ts'

const folder = mkdtempSync(join(tmpdir(), 'holdfast-runtimes-'))
const turns = 20
/** Limited, because the programs have timeouts and may share only two CPUs. */
const AT_ONCE = 3
let server: RunningServer
let programs: readonly (readonly string[])[]

beforeAll(async () => {
  programs = await Promise.all([
    ...NODE_VERSIONS.map(async (version) => [await obtainNode(version)]),
    ...OTHER_RUNTIMES.map(async (name) => {
      const program = await obtainRuntime(name)
      return name === 'deno' ? [program, 'run', '-A'] : [program]
    }),
  ])
  server = await startServer()
  mkdirSync(join(folder, 'node_modules'))
  symlinkSync(root, join(folder, 'node_modules/holdfast'), 'dir')
  const dependencies = { holdfast: manifest.version }
  writeFileSync(join(folder, 'package.json'), JSON.stringify({ private: true, dependencies }))
  const program = fileURLToPath(new URL('runtime.mjs', import.meta.url))
  copyFileSync(program, join(folder, 'runtime.mjs'))
  for (const engine of ['sqlite', 'redis']) writeFileSync(join(folder, `count-${engine}`), '0')
})

afterAll(async () => {
  await server.stop()
  rmSync(folder, { recursive: true, force: true })
})

/** The runtimes share one SQLite file and one server, and must exclude each other on both. */
it('works on every runtime, concurrently with the others', async () => {
  const urls = ['memory:', `sqlite:${join(folder, 'locks.db')}`, server.url]
  // Deno could otherwise run its cached compilation of an earlier build.
  const env = { ...cleanEnvironment(), DENO_DIR: join(folder, 'deno') }
  const left = [...programs]
  const output: string[] = []
  const runOneByOne = async () => {
    for (let next = left.shift(); next !== undefined; next = left.shift()) {
      const [program = '', ...options] = next
      const args = [...options, join(folder, 'runtime.mjs'), folder, ...urls]
      const ended = promisify(execFile)(program, args, { cwd: folder, env, timeout: 180_000 })
      output.push(await ended.then(({ stdout }) => stdout, String))
    }
  }
  await Promise.all(Array.from({ length: AT_ONCE }, runOneByOne))
  // A process whose only pending work is a wait must not exit silently.
  for (const each of output) expect(each).toMatch(/^\S+ \S+: all is well\n$/)
  for (const engine of ['sqlite', 'redis']) {
    const count = Number(readFileSync(join(folder, `count-${engine}`), 'utf8'))
    expect(count, `updates under a lock on ${engine}`).toBe(turns * programs.length)
  }
}, 600_000)

describe('a machine with only Bun', { tags: ['posix'] }, () => {
  const home = join(folder, 'bun-alone')
  const env = { PATH: home, HOME: home, DO_NOT_TRACK: '1', HOLDFAST_URL: 'sqlite:' }
  const start = (...command: readonly string[]) =>
    spawn(join(home, 'bunx'), ['holdfast', 'run', 'job', ...command], { cwd: folder, env })

  beforeAll(async () => {
    mkdirSync(home)
    for (const name of ['bun', 'bunx']) symlinkSync(await obtainRuntime('bun'), join(home, name))
    for (const tool of ['/bin/sh', '/bin/cat', '/usr/bin/env']) {
      symlinkSync(tool, join(home, basename(tool)))
    }
    mkdirSync(join(folder, 'node_modules/.bin'))
    symlinkSync('../holdfast/dist/cli/main.js', join(folder, 'node_modules/.bin/holdfast'))
  })

  it('runs a command under a lock, and exits with its code', async () => {
    const run = start('-c', 'cat; exit 7')
    run.stdin.end('all of it')
    let output = ''
    for (const stream of [run.stdout, run.stderr]) stream.on('data', (text) => (output += text))
    expect(await once(run, 'close')).toEqual([7, null])
    expect(output).toBe('all of it')
  })

  it('forwards signals to the command', async () => {
    const run = start('-c', "trap 'echo ended; exit 9' TERM; echo works; read -r line")
    expect(await once(createInterface(run.stdout), 'line')).toEqual(['works'])
    run.kill('SIGTERM')
    expect(await once(run, 'close')).toEqual([9, null])
  })
})
