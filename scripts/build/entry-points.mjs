import { readFileSync } from 'node:fs'

const { exports } = JSON.parse(readFileSync(new URL('../../package.json', import.meta.url), 'utf8'))

/** @type {typeof import('./entry-points.d.mts').entryPoints} */
export const entryPoints = Object.entries(exports)
  .filter(([subpath]) => subpath !== './package.json')
  .map(([subpath, files]) => ({
    specifier: `holdfast${subpath.slice(1)}`,
    path: files.default.slice('./dist/'.length, -'.js'.length),
  }))
