import { isBuiltin } from 'node:module'

const PREFIX = '\0builtin/'

/** Slow to load, and most processes do not need them. Import their members by name. */
const LAZY = [
  'node:crypto',
  'node:dns',
  'node:dns/promises',
  'node:fs/promises',
  'node:module',
  'node:tls',
]

/** @param {string} id */
export const isBuiltinLoader = (id) => id.startsWith(PREFIX)

/**
 * Replaces each of Node's built-in modules with a module that loads it in any kind of bundle.
 * `require` comes first, so that jest can intercept it. It throws "Dynamic require is not
 * supported" after esbuild has bundled Holdfast into an ES module.
 * @type {import('rolldown').Plugin}
 */
export const builtins = {
  name: 'builtins',
  resolveId(id, importer) {
    if (!isBuiltin(id)) return null
    if (isBuiltinLoader(importer ?? '')) return { id, external: true }
    return PREFIX + (id.startsWith('node:') ? id : `node:${id}`)
  },
  load(id) {
    if (!isBuiltinLoader(id)) return null
    const name = id.slice(PREFIX.length)
    const exported = LAZY.includes(name)
      ? 'new Proxy({}, { get: (_, key) => load()[key] })'
      : 'load()'
    return `
      function load() {
        try { return require('${name}') } catch { return process.getBuiltinModule('${name}') }
      }
      module.exports = ${exported}`
  },
}
