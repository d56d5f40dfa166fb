import { mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { createPrivateFolder } from './folders.ts'

let root: string
beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'holdfast-folders-'))
})
afterEach(() => rmSync(root, { recursive: true }))

it('creates missing folders with mode 0700, and returns the first one created', () => {
  expect(createPrivateFolder(join(root, 'a/b/c'))).toBe(join(root, 'a'))
  expect(createPrivateFolder(join(root, 'a/b/d'))).toBe(join(root, 'a/b/d'))
  expect(createPrivateFolder(join(root, 'a/b'))).toBeUndefined()
  if (process.platform !== 'win32') expect(statSync(join(root, 'a/b')).mode & 0o777).toBe(0o700)
})

it('throws if a file is in the way', () => {
  writeFileSync(join(root, 'file'), '')
  for (const path of ['file', 'file/a/b']) {
    expect(() => createPrivateFolder(join(root, path))).toThrow(/EEXIST|ENOTDIR/)
  }
})

it('throws instead of looping if mkdir fails under /proc', { tags: ['linux'] }, () => {
  expect(() => createPrivateFolder('/proc/nowhere/a')).toThrow('ENOENT')
})
