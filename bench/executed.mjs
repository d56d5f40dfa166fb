#!/usr/bin/env node
// Counts the source files and functions that one warm, uncontended `mutex.run` executes on Redis.
// Usage: node bench/executed.mjs [CHECKOUT] [--verbose]
import { existsSync, realpathSync } from 'node:fs'
import { Session } from 'node:inspector/promises'
import { join, resolve } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { parseArgs } from 'node:util'
import { rolldown } from 'rolldown'
import { textTable } from './report/format.mjs'
import { startRedis } from './suite/redis.mjs'
import { Resources } from './suite/resources.mjs'
import { sum } from './suite/statistics.mjs'

/**
 * Compiles each source file to its own module, so that coverage is reported by source file.
 * @param {string} source
 * @param {string} folder
 */
async function compile(source, folder) {
  const build = await rolldown({
    input: join(source, 'index.ts'),
    external: /^[^./]/,
    platform: 'node',
    treeshake: false,
  })
  await build.write({
    dir: folder,
    entryFileNames: '[name].mjs',
    preserveModules: true,
    preserveModulesRoot: source,
  })
  await build.close()
}

/**
 * @param {string} source
 * @param {Resources} scope
 * @returns {Promise<{ file: string, names: string[] }[]>}
 */
async function measure(source, scope) {
  const folder = realpathSync(scope.temporaryFolder())
  await compile(source, folder)
  const { url } = await startRedis(scope)
  const session = new Session()
  session.connect()
  await session.post('Profiler.enable')
  await session.post('Profiler.startPreciseCoverage', { callCount: true })
  const root = `${pathToFileURL(folder).href}/`
  const { connect } = await import(`${root}index.mjs`)
  const holdfast = await connect(url)
  scope.defer(() => holdfast.close())
  const mutex = holdfast.mutex('executed')
  const samples = []
  for (let call = 0; call < 60; call++) {
    await mutex.run(() => {})
    const { result } = await session.post('Profiler.takePreciseCoverage')
    const files = result
      .filter((script) => script.url.startsWith(root))
      .map((script) => ({
        file: script.url.slice(root.length).replace(/\.mjs$/, '.ts'),
        names: script.functions
          .filter(({ ranges }) => ranges[0].count > 0)
          .map(({ functionName }) => functionName || '(anonymous)'),
      }))
    samples.push(files.filter(({ names }) => names.length > 0))
  }
  // The median ignores the first calls, and those during which a timer fired.
  return samples.toSorted((a, b) => countFunctions(a) - countFunctions(b))[samples.length / 2]
}

const countFunctions = (files) => sum(files.map(({ names }) => names.length))

const { values, positionals } = parseArgs({
  options: { verbose: { type: 'boolean' } },
  allowPositionals: true,
})
const source = resolve(positionals[0] ?? fileURLToPath(new URL('..', import.meta.url)), 'src')
if (!existsSync(source)) throw new RangeError(`${source} does not exist. Pass a built checkout.`)
const files = await new Resources().scoped((scope) => measure(source, scope))
files.sort((a, b) => a.file.localeCompare(b.file))
if (values.verbose) for (const { file, names } of files) console.log(`${file}: ${names.join(', ')}`)
const layerOf = ({ file }) => file.split('/')[0]
const row = (label, group) => [label, String(group.length), String(countFunctions(group))]
const rows = [...new Set(files.map(layerOf))].map((layer) =>
  row(
    layer,
    files.filter((each) => layerOf(each) === layer),
  ),
)
console.log(textTable([['Folder', 'Files', 'Functions'], ...rows, row('Total', files)]))
