import { existsSync, realpathSync } from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { Plugin } from 'vitest/config'

const src = fileURLToPath(new URL('../../src/', import.meta.url))

/** Matches the files that Node has to load itself. */
export const COMPILED: RegExp = /\/holdfast-library-/

/**
 * Resolves the modules of `src` to the copy that the global setup compiles for child processes.
 * Vitest would transform them again for each project, and call every import through a getter.
 */
export const compiledSources: Plugin = {
  name: 'compiled-sources',
  enforce: 'pre',
  resolveId(specifier, importer) {
    const library = process.env['HOLDFAST_TEST_LIBRARY']
    if (library === undefined || importer === undefined || !specifier.endsWith('.ts')) return null
    const file = resolve(dirname(importer), specifier)
    if (!file.startsWith(src)) return null
    const compiled = join(library, relative(src, file).replace(/ts$/, 'js'))
    // Tests and browser code are not compiled.
    return existsSync(compiled) ? realpathSync(compiled) : null
  },
}
