import { readFileSync } from 'node:fs'
import { isBuiltin } from 'node:module'
import { dirname, join } from 'node:path'
import { build } from 'rolldown'
import { parseSync, Visitor } from 'rolldown/utils'

/** @param {string} file */
function exportedNames(file) {
  const { staticExports } = parseSync(file, readFileSync(file, 'utf8')).module
  const names = staticExports.flatMap(({ entries }) => entries.map((one) => one.exportName.name))
  if (names.includes(null)) throw new Error(`Use only named exports in ${file}.`)
  return names
}

/**
 * Turns `import()` into a static import. Otherwise webpack would emit further files, and Rollup
 * would refuse to write a single one.
 * @type {import('rolldown').Plugin}
 */
const staticImports = {
  name: 'static-imports',
  transform(code, id) {
    if (!code.includes('import(')) return null
    /** @type {import('rolldown/utils').ESTree.ImportExpression[]} */
    const found = []
    new Visitor({ ImportExpression: (node) => found.push(node) }).visit(parseSync(id, code).program)
    return found.reduceRight((text, { start, end, source }, index) => {
      const path = code.slice(source.start + 1, source.end - 1)
      if (!path.startsWith('.')) return text
      // With `import *`, rolldown would add an export for the namespace, even to an entry point.
      const names = exportedNames(join(dirname(id), path))
      const list = (/** @type {string} */ separator) =>
        `{ ${names.map((name) => `${name}${separator}${name}$${index}`).join(', ')} }`
      const replaced = `${text.slice(0, start)}Promise.resolve(${list(': ')})${text.slice(end)}`
      return `${replaced}\nimport ${list(' as ')} from '${path}'`
    }, code)
  },
}

/**
 * Writes the library as ES modules, for bundlers. Each source file stays a file, because esbuild
 * drops an unused file entirely, but keeps any statement of a used one that may have an effect.
 * @param {import('rolldown').InputOptions & { external: (id: string) => boolean }} options
 * @param {import('rolldown').OutputOptions} output
 */
export async function buildModules(options, output) {
  await build({
    ...options,
    external: (id) => isBuiltin(id) || options.external(id),
    plugins: [staticImports],
    output: {
      ...output,
      format: 'esm',
      preserveModules: true,
      // The application's bundler must see the literal `require` of a driver.
      polyfillRequire: false,
      // npm does not pack a folder called node_modules.
      entryFileNames: ({ name }) => `${name.replace(/^.*node_modules\//, 'libraries/')}.mjs`,
    },
  })
}
