// @module-tag doc-tools
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { entryPoints, root, run } from '../support/package/packed.ts'

const reports = readdirSync(join(root, 'docs/api'))

it('has one API report per entry point', () => {
  const wanted = entryPoints.map(
    (entryPoint) => `${entryPoint.replace(/^holdfast\/?/, '') || 'index'}.api.md`,
  )
  expect(reports.sort()).toEqual(wanted.sort())
})

it('declares exactly the API in the reports', () => {
  run(process.execPath, [join(root, 'scripts/docs/api-reports.mjs'), '--check'], root)
})
