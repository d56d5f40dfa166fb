import { execFileSync } from 'node:child_process'
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, it } from 'vitest'
import { compiledLibrary } from '../../support/processes/workers.ts'
import { scratch } from './support.ts'

const script = fileURLToPath(new URL('package-copies.mjs', import.meta.url))

/** A second SQLite in a process drops the file locks of the first one when it closes the file. */
it('shares one SQLite binding between copies of Holdfast in a process', {
  tags: ['linux'],
}, async () => {
  using files = scratch()
  const library = await compiledLibrary()
  const copies = ['one', 'other'].map((name) => {
    const copy = join(files.folder, name)
    // Other tests have temporary folders in the library.
    const filter = (path: string) => !/^\/(node_modules|tmp-)/.test(path.slice(library.length))
    cpSync(library, copy, { recursive: true, filter })
    return copy
  })
  const output = execFileSync(process.execPath, [script, ...copies, files.path])
  const seen = JSON.parse(String(output))
  expect(seen).toEqual({ apart: true, taken: false, locks: expect.any(Number), released: true })
  expect(seen.locks).toBeGreaterThan(0)
})
