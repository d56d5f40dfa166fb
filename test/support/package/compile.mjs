/**
 * `compile.mjs <typescript.js> <tsconfig>` works like `tsc -p`, but checks the declarations of no
 * package other than this one. `skipLibCheck` would skip all of them or none.
 */
import { createRequire } from 'node:module'
import { resolve } from 'node:path'

const [api, project] = process.argv.slice(2)
const ts = createRequire(import.meta.url)(api)
const { fileNames, options, errors } = ts.getParsedCommandLineOfConfigFile(
  resolve(project),
  {},
  ts.sys,
)
const host = ts.createCompilerHost(options)
const program = ts.createProgram(fileNames, options, host)
const own = program
  .getSourceFiles()
  .filter(({ fileName }) => !/node_modules\/(?!holdfast\/)/.test(fileName))
const diagnostics = own.flatMap((file) => ts.getPreEmitDiagnostics(program, file))
for (const file of own) program.emit(file)
console.log(ts.formatDiagnostics([...errors, ...diagnostics], host))
