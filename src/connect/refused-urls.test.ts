// @module-tag isolated
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { inspect } from 'node:util'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { connect, createHoldfast } from './connect.ts'

const start = process.cwd()
let folder: string

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'holdfast-refused-'))
  process.chdir(folder)
})

afterEach(() => {
  vi.restoreAllMocks()
  process.chdir(start)
  rmSync(folder, { recursive: true })
})

it.each([
  ['mongodb://db.invalid', 'names no database'],
  ['MONGODB://db.invalid/ # production', 'names no database'],
  ['mongodb://db.invalid/.', 'names no database'],
  ['mongodb://app:secret@db.invalid/?namespace=shop', 'authSource=admin'],
  ['mongodb+srv://app:secret@a.db.invalid/?w=majority', 'unless its DNS record'],
  ['sqlite:~/locks.db', 'only a shell expands'],
  ['"sqlite:$HOME/locks.db?cache=shared&namespace=shop"', 'unexpanded variable'],
  ['sqlite:locks.db?mode=memory', 'part of the file name'],
  ['postgres://app:secret@db.invalid/other?dbname=shop', 'only remove "dbname"'],
])('createHoldfast throws for %s what connect rejects with', async (url, text) => {
  const error = (await connect(url).catch((reason: unknown) => reason)) as Error
  expect(error.message).toContain(text)
  expect(() => createHoldfast({ url })).toThrow(error)
  expect(() => createHoldfast(url, { readOnly: true })).toThrow(error)
  expect(readdirSync(folder)).toEqual([])
})

it('createHoldfast throws if a file has the parameters in its name', () => {
  writeFileSync('locks.db?cache=shared', '')
  expect(() => createHoldfast('sqlite:locks.db?cache=shared')).toThrow('the existing file')
})

it.each([
  'mongodb://db.invalid/test',
  'mongodb://app:secret@db.invalid/?DBNAME=shop',
  'sqlite:',
  'sqlite://machine',
  'sqlite:./~/locks.db',
  'sqlite:locks.db?cache=private',
  'postgres://db.invalid/shop?dbname=shop',
])('createHoldfast accepts %s, and creates and logs nothing', async (url) => {
  const warn = vi.spyOn(process, 'emitWarning')
  await createHoldfast(url).close()
  expect(warn).not.toHaveBeenCalled()
  expect(readdirSync(folder)).toEqual([])
})

it.each([
  ['mongodb://app:hunter2?x@db.invalid/shop', 'is invalid'],
  ['postgres://app:hunter2/x@db.invalid/other?dbname=shop', 'cannot be parsed'],
])('the first call explains the malformed %s without its password', async (url, text) => {
  await using holdfast = createHoldfast(url)
  const error = inspect(await holdfast.inspect('a').catch((reason: unknown) => reason))
  expect(error).toMatch(new RegExp(`${text}|percent-encode`))
  expect(error).not.toContain('hunter2')
})
