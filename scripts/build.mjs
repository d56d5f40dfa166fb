/**
 * Builds dist/ from src/: the code without comments but with its names, the public declarations,
 * the CLI and its man page. Each entry point has four files:
 *
 *   index.cjs        the CommonJS that Node runs, for both `require` and `import`
 *   index.mjs        re-exports it for `import`
 *   index.js         the same code as ES modules
 *   index.module.js  re-exports those for bundlers, for both `require` and `import`
 *
 * So no program loads two copies of a class or store. The CLI is bundled separately into a few
 * files that load quickly, because it starts for every job.
 */
import { spawnSync } from 'node:child_process'
import {
  chmodSync,
  copyFileSync,
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { createRequire } from 'node:module'
import { basename, dirname, join, relative } from 'node:path'
import { fileURLToPath } from 'node:url'
import { rolldown } from 'rolldown'
// Regenerates the Lua and SQL modules, so that the build never compiles stale ones.
import './embed.mjs'
import { buildBrowserCode } from './build-ui.mjs'
import { isBundled, licenceNotices } from './bundled-libraries.mjs'

const root = fileURLToPath(new URL('..', import.meta.url))
const dist = join(root, 'dist')
const fresh = join(root, 'dist.new')
const { exports, version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))
/** The entry points' files, without `./dist/` and the extension. */
const entryPoints = Object.values(exports)
  .filter((entry) => entry.module !== undefined)
  .map((entry) => /^\.\/dist\/(.+)\.cjs$/.exec(entry.default.default)[1])

/** CLI files that are started or looked up by name. */
const programs = [
  'cli/main',
  'cli/commands/bench/worker',
  'cli/commands/demo/index',
  'cli/commands/demo/redis-supervisor',
  'cli/commands/demo/ui/index',
  'cli/commands/demo/ui/worker',
  'cli/commands/demo/worker',
]

/** `holdfast run` loads one file for itself, and one for its engine. */
const programGroups = [
  {
    name: 'cli/run/run',
    // Includes the code that engines share.
    test: /\/(core|system|engines\/shared)\/|\/cli\/(dispatcher|commands\/(run|elect))\.js$/,
    priority: 2,
  },
  { name: 'cli/run/redis', test: /\/engines\/redis\/open\.js$/, priority: 1 },
  { name: 'cli/run/postgres', test: /\/engines\/postgres\/index\.js$/, priority: 1 },
  { name: 'cli/run/sqlite', test: /\/engines\/sqlite\/index\.js$/, priority: 1 },
]

/**
 * Node loads few large files faster than many small ones. Each group is a module with its static
 * imports, so `connect` and a Redis URL need one file each.
 */
const libraryGroups = [
  { name: 'holdfast', test: /^\/(connect\/connect|core\/locks\/once-per)\.js$/, priority: 2 },
  { name: 'engines/redis/engine', test: /^\/engines\/redis\/open\.js$/, priority: 1 },
]

/** Matches paths within `compiled` only, because the clone's own path may contain any name. */
function groupsIn(compiled, groups) {
  return groups.map(({ test, ...group }) => ({
    ...group,
    test: (id) => id.startsWith(compiled) && test.test(id.slice(compiled.length)),
  }))
}

/** The CLI's libraries go into this file, which `holdfast run` never loads. */
const LIBRARIES_CHUNK = 'cli/libraries'

/** Built-in modules that are slow to load, and that most processes do not need. */
const SLOW_BUILTINS = ['crypto', 'dns', 'dns/promises', 'fs/promises', 'tls']

/** Shell scripts. */
const scripts = ['cli/run/guardian.sh', 'cli/run/init.sh']

const browserCode = await buildBrowserCode()

/** Makes the CLI load the file of `holdfast/ui` instead of bundling another copy. */
const sharedUi = {
  name: 'shared-ui',
  resolveId: (id) => (id.endsWith('../ui/index.js') ? { id: 'holdfast/ui', external: true } : null),
  renderChunk(code, { fileName }) {
    const root = '../'.repeat(fileName.split('/').length - 1)
    return code.replace('require("holdfast/ui")', `require("${root}ui/index.cjs")`)
  },
}

/** @param {string} folder */
function compile(folder) {
  const tsc = createRequire(import.meta.url)
    .resolve('typescript/package.json')
    .replace('package.json', 'bin/tsc')
  const args = [tsc, '-p', 'tsconfig.build.json', '--outDir', folder]
  const { status } = spawnSync(process.execPath, args, { cwd: root, stdio: 'inherit' })
  if (status !== 0) throw new Error('The sources do not compile.')
}

/**
 * @param {string} compiled
 * @param {{ format: 'esm' | 'cjs', ending: string, names: string[], isProgram?: boolean }} wanted
 */
async function bundle(compiled, { format, ending, names, isProgram = false }) {
  // The CLI's chunks stay in its folder, whose package.json declares their format.
  const home = isProgram ? 'cli' : ''
  const path = (/** @type {string} */ id) => relative(compiled, id)
  const isLibrary = (id = '') => !id.startsWith(compiled) && id.includes('node_modules')
  const libraries = { name: LIBRARIES_CHUNK, test: isLibrary, priority: 3 }
  // Bundlers merge the ES modules themselves, and drop unused files.
  const chunks = isProgram
    ? [libraries, ...groupsIn(compiled, programGroups)]
    : groupsIn(compiled, format === 'cjs' ? libraryGroups : [])
  const build = await rolldown({
    input: Object.fromEntries(names.map((name) => [name, join(compiled, `${name}.js`)])),
    external: (id, importer) => /^[^./]/.test(id) && !isBundled(id, isLibrary(importer)),
    experimental: { attachDebugInfo: 'none' },
    platform: 'node',
    transform: { define: browserCode.define },
    plugins: isProgram ? [sharedUi] : [],
  })
  const { output } = await build.write({
    dir: fresh,
    format,
    exports: 'named',
    comments: false,
    // Stack traces keep the names of the sources.
    minify: {
      compress: { keepNames: { function: true, class: true } },
      mangle: false,
      codegen: { removeWhitespace: false },
    },
    entryFileNames: `[name]${ending}`,
    codeSplitting: names.length > 1 && { groups: chunks },
    chunkFileNames({ name, moduleIds }) {
      if (chunks.some((group) => group.name === name)) return `[name]${ending}`
      const last = moduleIds.findLast((id) => id.startsWith(compiled))
      const folder = last === undefined ? home : dirname(path(last))
      return join(folder.startsWith(home) ? folder : home, `[name]${ending}`)
    },
  })
  await build.close()
  for (const { fileName, moduleIds, code } of output) {
    if (fileName === 'cli/main.js' && /^const .*require\("\.\/run\//m.test(code)) {
      throw new Error('cli/main loads the rest before it looks for what was kept compiled')
    }
    if (fileName === `${LIBRARIES_CHUNK}.js`) {
      writeFileSync(join(fresh, 'cli/THIRD-PARTY-LICENSES.md'), licenceNotices(moduleIds))
    } else if (fileName === `schedule/schedule${ending}`) {
      const notices = licenceNotices(moduleIds.filter(isLibrary), 'holdfast/schedule')
      writeFileSync(join(fresh, 'schedule/THIRD-PARTY-LICENSES.md'), notices)
    } else if (fileName === `ui/index${ending}`) {
      const libraries = [...moduleIds.filter(isLibrary), ...browserCode.libraries]
      writeFileSync(
        join(fresh, 'ui/THIRD-PARTY-LICENSES.md'),
        licenceNotices(libraries, 'holdfast/ui'),
      )
    } else if (moduleIds.some(isLibrary)) {
      throw new Error(`a library was bundled into ${fileName} instead of ${LIBRARIES_CHUNK}.js`)
    }
    // Keep line breaks, because Node prints the line that threw. No string has a leading tab.
    const flush = code.replace(/^\t+/gm, '')
    const text = format === 'cjs' ? toAscii(deferBuiltins(flush)) : flush
    writeFileSync(join(fresh, fileName), isProgram ? withoutImports(text) : text)
    for (const id of moduleIds) {
      if (!id.startsWith(compiled)) continue
      const isBound = /new URL\('\.[^)]+import\.meta\.url/.test(readFileSync(id, 'utf8'))
      if (isBound && dirname(fileName) !== dirname(path(id))) {
        throw new Error(`${path(id)} finds files beside itself, but it went into ${fileName}`)
      }
    }
  }
}

/**
 * Requires the slow built-in modules where they are used, instead of at the top of the file.
 * @param {string} code
 */
function deferBuiltins(code) {
  return SLOW_BUILTINS.reduce((text, name) => {
    const variable = `node_${name.replace('/', '_')}`
    const load = `require("node:${name}")`
    if (!text.includes(`${variable} = ${load}`)) return text
    const deferred = text
      .replace(`${variable} = ${load}`, variable)
      .replace(new RegExp(`\\b${variable}\\.`, 'g'), `${load}.`)
    if (deferred.match(new RegExp(`\\b${variable}\\b`, 'g')).length === 1) return deferred
    throw new Error(`import the members of node:${name} by name`)
  }, code)
}

/**
 * Node decodes ASCII faster, and stores it in half the space.
 * @param {string} code
 */
function toAscii(code) {
  return code.replace(/[^\0-\x7f]/g, (unit) => {
    return `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`
  })
}

/**
 * Code from V8's compile cache cannot use `import()`.
 * @param {string} code
 */
function withoutImports(code) {
  const required = code.replace(/\bimport\(("node:[^"]+")\)/g, 'require($1)')
  if (/\bimport\(/.test(required)) throw new Error('a program of the CLI imports a package')
  return required
}

/**
 * Writes an entry point's ES module wrappers and their declarations.
 * @param {string} entry
 */
function writeWrappers(entry) {
  const required = createRequire(import.meta.url)(join(fresh, `${entry}.cjs`))
  const names = Object.keys(required).filter((each) => each !== 'default')
  // Re-export the default by name: Node and bundlers disagree on a CommonJS default export.
  const same = names.find((each) => required[each] === required.default)
  if (required.default !== undefined && same === undefined) {
    throw new Error(`the default export of ${entry} needs a name as well`)
  }
  const from = `'./${basename(entry)}.cjs'`
  const byDefault = same === undefined ? '' : `export { ${same} as default } from ${from}\n`
  writeFileSync(
    join(fresh, `${entry}.mjs`),
    `export { ${names.join(', ')} } from ${from}\n${byDefault}`,
  )
  writeFileSync(join(fresh, `${entry}.d.mts`), `export * from ${from}\n${byDefault}`)
  // A bundler drops the last line, since the package has no side effects. One that copies the files
  // of a package instead, as Nuxt does, follows it to those that Node will ask for.
  const source = `'./${basename(entry)}.js'`
  writeFileSync(
    join(fresh, `${entry}.module.js`),
    `export { ${names.join(', ')} } from ${source}\n` +
      `${byDefault.replace(from, source)}import './${basename(entry)}.mjs'\n`,
  )
}

/**
 * Copies the declarations of the entry points and their imports.
 * @param {string} compiled
 */
function copyDeclarations(compiled) {
  const files = new Set(entryPoints)
  for (const file of files) {
    const text = readFileSync(join(compiled, `${file}.d.ts`), 'utf8')
    const own = /((?:from |import\()'\.[^']+)\.[jt]s'/g
    for (const [, start] of text.matchAll(own)) {
      files.add(join(dirname(file), start.slice(start.indexOf("'") + 1)))
    }
    mkdirSync(join(fresh, dirname(file)), { recursive: true })
    writeFileSync(join(fresh, `${file}.d.cts`), text.replace(own, "$1.cjs'"))
  }
}

// File modes end up in the package, and must not depend on the build machine.
process.umask(0o022)

// Build next to dist/ and rename, so that a running program never sees a partial build.
const compiled = join(root, 'dist.new/holdfast')
rmSync(fresh, { recursive: true, force: true })
try {
  compile(compiled)
  await bundle(compiled, { format: 'esm', ending: '.js', names: entryPoints })
  await bundle(compiled, { format: 'cjs', ending: '.cjs', names: entryPoints })
  await bundle(compiled, { format: 'cjs', ending: '.js', names: programs, isProgram: true })
  // A single file, because it must start immediately after holdfast was killed.
  const stopper = { format: 'cjs', ending: '.js', names: ['cli/run/stopper'], isProgram: true }
  await bundle(compiled, stopper)
  writeFileSync(join(fresh, 'cli/package.json'), '{ "type": "commonjs" }\n')
  for (const file of scripts) copyFileSync(join(root, 'src', file), join(fresh, file))
  copyDeclarations(compiled)
  for (const entry of entryPoints) writeWrappers(entry)
  const { manPage } = await import(join(compiled, 'cli/man.js'))
  writeFileSync(join(fresh, 'holdfast.1'), manPage(version))
  chmodSync(join(fresh, 'cli/main.js'), 0o755)
  rmSync(compiled, { recursive: true })
  rmSync(dist, { recursive: true, force: true })
  renameSync(fresh, dist)
} catch (error) {
  rmSync(fresh, { recursive: true, force: true })
  throw error
}
