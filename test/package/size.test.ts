import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { findFiles } from '../../scripts/build/find-files.mjs'
import { entryPoints, root, run } from '../support/package/packed.ts'

const dist = join(root, 'dist')
const code = new Map(
  findFiles(dist, '**/*.{js,cjs,mjs}', ['esm/**']).map((file) => [
    file,
    readFileSync(join(dist, file), 'utf8'),
  ]),
)

it('contains one copy of the code for Node', () => {
  const seen = new Set<string>()
  let repeatedBytes = 0
  for (const [file, text] of code) {
    // The stopper is deliberately self-contained.
    if (file === 'cli/run/stopper.js') continue
    const lines = new Set(text.split('\n').map((line) => line.trim()))
    for (const line of lines) {
      // Short lines are equal by chance, and so are a few long ones.
      if (line.length >= 60 && seen.has(line)) repeatedBytes += line.length
      seen.add(line)
    }
  }
  expect(seen.size).toBeGreaterThan(10_000)
  expect(repeatedBytes).toBeLessThan(10_000)
})

it('keeps the CLI out of the library, and so out of bundles', () => {
  const library = [...code].filter(([file]) => !file.startsWith('cli/'))
  const importers = library.filter(([, text]) => /require\("[./]+\/cli\//.test(text))
  expect(importers.map(([file]) => file)).toEqual([])
})

it('exports the same objects to import and require', () => {
  const program = `
    for (const name of process.argv.slice(1)) {
      const required = require(name)
      import(name).then((imported) => assert.deepStrictEqual({ ...imported }, { ...required }))
    }`
  expect(run(process.execPath, ['-e', program, ...entryPoints], root)).toBe('')
})
