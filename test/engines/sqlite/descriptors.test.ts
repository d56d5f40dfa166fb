import { execFileSync } from 'node:child_process'
import { basename } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, it } from 'vitest'
import { compiledLibrary } from '../../support/workers.ts'
import { scratch } from './support.ts'

const near = (name: string): string => fileURLToPath(new URL(name, import.meta.url))

/**
 * To close any descriptor of a file drops the locks that SQLite has on it for the whole process.
 */
it('never opens the database besides SQLite', { tags: ['linux'] }, async () => {
  using files = scratch()
  const program = [near('descriptors.mjs'), await compiledLibrary(), files.path]
  const told = execFileSync(process.execPath, ['--import', near('preload-macos.mjs'), ...program])
  const { opened, locks, released } = JSON.parse(String(told))
  const beside = opened.filter((path: string) => path.startsWith(files.folder))
  expect(beside.length).toBeGreaterThan(0)
  expect(beside.map((path: string) => basename(path))).not.toContain('locks.db')
  expect(locks).toBeGreaterThan(0)
  expect(released).toBe(true)
})
