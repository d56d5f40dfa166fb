import { execFileSync } from 'node:child_process'
import { basename } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, it } from 'vitest'
import { compiledLibrary } from '../../support/processes/workers.ts'
import { scratch } from './support.ts'

const sibling = (name: string): string => fileURLToPath(new URL(name, import.meta.url))

/**
 * Closing any descriptor of a file drops SQLite's locks on it for the whole process.
 */
it('never opens the database file except through SQLite', { tags: ['linux'] }, async () => {
  using files = scratch()
  const program = [sibling('descriptors.mjs'), await compiledLibrary(), files.path]
  const output = execFileSync(process.execPath, [
    '--import',
    sibling('preload-macos.mjs'),
    ...program,
  ])
  const { opened, locks, released } = JSON.parse(String(output))
  const inFolder = opened.filter((path: string) => path.startsWith(files.folder))
  expect(inFolder.length).toBeGreaterThan(0)
  expect(inFolder.map((path: string) => basename(path))).not.toContain('locks.db')
  expect(locks).toBeGreaterThan(0)
  expect(released).toBe(true)
})
