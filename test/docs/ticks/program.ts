import { execFile } from 'node:child_process'
import { mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { build, type Plugin } from 'rolldown'
import { cleanEnvironment } from '../../support/package/packed.ts'
import { CALLERS, GLOBALS, MODULES } from './application.ts'
import { countCalls } from './blocks.ts'
import type { WatchedJob } from './process/watch.ts'

const ENGINE_URL =
  /(?<=['"`])(?:(?:redis|valkey|postgres|mysql|mongodb)[\w+]*:\/\/|sqlite:)[^'"`]*/g

const inProcess = (name: string): string =>
  fileURLToPath(new URL(`process/${name}.ts`, import.meta.url))

const SUBSTITUTES: Readonly<Record<string, string>> = {
  'holdfast/schedule': inProcess('schedule'),
  'holdfast/nestjs': inProcess('nestjs'),
  'node:timers/promises': inProcess('time'),
}

const MAIN = `
import { loaded } from ${JSON.stringify(inProcess('watch'))}
import 'globals'
import 'recipe'
loaded()`

function callersOf(code: string): string[] {
  return CALLERS.flatMap(([pattern, caller]) => {
    const found = pattern.exec(code)
    return found ? [caller.replaceAll('$1', found[1] ?? '')] : []
  })
}

/** Supplies the recipe and its application. Packages, Holdfast included, load at run time. */
function sources(code: string): Plugin {
  const recipe = [code.replaceAll(ENGINE_URL, 'memory:'), ...callersOf(code)].join('\n;')
  const modules: Record<string, string> = { main: MAIN, globals: GLOBALS, recipe }
  return {
    name: 'recipe',
    resolveId(path, importer) {
      if (path in modules) return path
      if (importer === 'recipe') {
        const own = SUBSTITUTES[path] ?? Object.keys(MODULES).find((end) => path.endsWith(end))
        if (own) return own
      }
      return /^(?:[./]|\w:|\0|@oxc-project)/.test(path) ? null : { id: path, external: true }
    },
    load(id) {
      const source = modules[id] ?? MODULES[id]
      return source === undefined ? null : { code: source, moduleType: 'ts' }
    },
  }
}

/**
 * Runs a block as a program of its own, on the memory engine and in simulated time. Resolves to its
 * jobs if each has run for a tick and nothing was logged. `folder` provides the packages.
 */
export async function runProgram(code: string, folder: string): Promise<WatchedJob[]> {
  const file = join(mkdtempSync(join(folder, 'recipe-')), 'main.mjs')
  await build({
    input: 'main',
    plugins: [sources(code)],
    platform: 'node',
    treeshake: false,
    tsconfig: false,
    transform: { target: 'node26', decorator: { legacy: true, emitDecoratorMetadata: true } },
    output: { file, codeSplitting: false },
  })
  const env = { ...cleanEnvironment(), HOLDFAST_URL: 'memory:', REDIS_URL: 'memory:', PORT: '0' }
  const { error, stdout, stderr } = await new Promise<Ended>((resolve) => {
    const options = { env, timeout: 120_000, killSignal: 'SIGKILL' } as const
    execFile(process.execPath, [file], options, (error, stdout, stderr) =>
      resolve({ error, stdout, stderr }),
    )
  })
  const fail = (problem: string): never => {
    throw new Error(`${problem}\n${stdout}\n${stderr}`)
  }
  if (error) fail('The program failed or hung. If it lacks a name, add that to application.ts.')
  if (stderr !== '') fail('The program logged a problem.')
  const jobs = JSON.parse(/^jobs: (.*)/m.exec(stdout)?.[1] ?? '[]') as WatchedJob[]
  if (jobs.length < Math.max(1, countCalls(code))) {
    fail('The program did not start each job. If it needs a caller, add one to application.ts.')
  }
  for (const { name, ticks } of jobs) {
    if (ticks.length === 0) fail(`The program ended before "${name}" ran for a tick.`)
  }
  return jobs
}

interface Ended {
  readonly error: Error | null
  readonly stdout: string
  readonly stderr: string
}
