import { readFileSync } from 'node:fs'

const { exports } = JSON.parse(readFileSync(new URL('../../package.json', import.meta.url), 'utf8'))

/**
 * The entry points in package.json. `path` is relative to src/ and dist/, without an extension.
 * @type {readonly { readonly specifier: string, readonly path: string }[]}
 */
export const entryPoints = Object.entries(exports)
  .filter(([subpath]) => subpath !== './package.json')
  .map(([subpath, files]) => ({
    specifier: `holdfast${subpath.slice(1)}`,
    path: files.default.slice('./dist/'.length, -'.js'.length),
  }))
