/**
 * Reports the public API of each entry point, from the declarations in dist/:
 *
 *   node scripts/docs/api-reports.mjs             writes the reports to docs/api, for review
 *   node scripts/docs/api-reports.mjs --check     lists the outdated reports, and writes nothing
 */
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { entryPoints } from '../build/entry-points.mjs'
import { requireFrom } from '../install/packages.mjs'

const { CompilerState, Extractor, ExtractorConfig } = await requireFrom(
  'docs/site',
  '@microsoft/api-extractor',
)

const root = fileURLToPath(new URL('../..', import.meta.url))
const kept = join(root, 'docs/api')
const compilerOptions = {
  module: 'nodenext',
  target: 'es2022',
  lib: ['es2023', 'esnext.disposable'],
  types: ['node'],
  strict: true,
  skipLibCheck: true,
}

/** Maps the name of each entry point's report to its declaration file. */
const declarationFiles = new Map(
  entryPoints.map(({ specifier, path }) => [
    specifier.split('/')[1] ?? 'index',
    join(root, `dist/${path}.d.ts`),
  ]),
)

/** The reports share one compilation of all entry points. */
let compilerState

/**
 * Writes the report of one entry point, and returns the extractor's errors.
 * @param {string} name
 * @param {string} declarations
 * @param {string} folder
 */
function report(name, declarations, folder) {
  /** @type {string[]} */
  const errors = []
  const config = ExtractorConfig.prepare({
    configObjectFullPath: undefined,
    packageJsonFullPath: join(root, 'package.json'),
    configObject: {
      projectFolder: root,
      mainEntryPointFilePath: declarations,
      newlineKind: 'lf',
      compiler: { overrideTsconfig: { compilerOptions, files: [declarations] } },
      apiReport: {
        enabled: true,
        reportFileName: name,
        reportFolder: folder,
        reportTempFolder: join(folder, 'temp'),
      },
      docModel: { enabled: false },
      dtsRollup: { enabled: false },
      tsdocMetadata: { enabled: false },
      messages: {
        extractorMessageReporting: {
          default: { logLevel: 'none' },
          // Users cannot name a type that is in a signature but is not exported.
          'ae-forgotten-export': { logLevel: 'warning', addToApiReportFile: true },
        },
        tsdocMessageReporting: { default: { logLevel: 'none' } },
      },
    },
  })
  const additionalEntryPoints = [...declarationFiles.values()]
  compilerState ??= CompilerState.create(config, { additionalEntryPoints })
  Extractor.invoke(config, {
    compilerState,
    localBuild: true,
    messageCallback(message) {
      message.handled = true
      if (message.logLevel === 'error') errors.push(message.formatMessageWithLocation(root))
    },
  })
  return errors
}

/** @param {string} folder */
function reportsIn(folder) {
  const names = existsSync(folder) ? readdirSync(folder) : []
  const reports = names.filter((name) => name.endsWith('.api.md'))
  return new Map(reports.map((name) => [name, readFileSync(join(folder, name), 'utf8')]))
}

/** @param {string} folder */
function write(folder) {
  mkdirSync(folder, { recursive: true })
  const errors = [...declarationFiles].flatMap(([name, declarations]) =>
    report(name, declarations, folder),
  )
  if (errors.length > 0) throw new Error(errors.join('\n'))
  const wanted = new Set([...declarationFiles.keys()].map((name) => `${name}.api.md`))
  for (const name of reportsIn(folder).keys()) if (!wanted.has(name)) rmSync(join(folder, name))
  rmSync(join(folder, 'temp'), { recursive: true, force: true })
}

function check() {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-api-'))
  try {
    write(folder)
    const built = reportsIn(folder)
    const reviewed = reportsIn(kept)
    const names = new Set([...built.keys(), ...reviewed.keys()])
    return [...names].filter((name) => built.get(name) !== reviewed.get(name))
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
}

if (!existsSync(join(root, 'dist/index.d.ts'))) {
  console.error('dist/ is missing: run `npm run build`')
  process.exitCode = 1
} else if (process.argv.includes('--check')) {
  const changed = check()
  for (const name of changed) {
    console.error(`docs/api/${name} is outdated: run \`npm run api\` and review it`)
  }
  process.exitCode = changed.length > 0 ? 1 : 0
} else {
  write(kept)
}
