import { createHash } from 'node:crypto'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { embedLua } from '../../scripts/build/embed-lua.mjs'
import type { Script } from '../../src/engines/redis/script.ts'

const header = '-- Does a thing.\n-- KEYS: lock\n-- ARGV: holder, ttl_ms\n'

let folder: string

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'holdfast-lua-'))
})

afterEach(() => {
  rmSync(folder, { recursive: true, force: true })
})

function embed(files: Record<string, string>): void {
  for (const [name, text] of Object.entries(files)) {
    const path = join(folder, 'lua', name)
    mkdirSync(dirname(path), { recursive: true })
    writeFileSync(path, text)
  }
  writeFileSync(generatedFile(), embedLua(join(folder, 'lua')))
}

const generatedFile = (): string => join(folder, 'scripts.generated.ts')
const generated = (): string => readFileSync(generatedFile(), 'utf8')

describe('embed-lua', () => {
  it('writes one constant per script with its SHA-1 and the names of its arguments', () => {
    embed({ 'take-it.lua': `${header}\n-- why\nlocal a = 1 -- b\n\n  return a\n` })
    const source = 'local a = 1 -- b\nreturn a\n'
    expect(generated()).toContain('/** Does a thing. */\nexport const takeIt: Script = {')
    expect(generated()).toContain(`source: \`${source}\``)
    expect(generated()).toContain(createHash('sha1').update(source).digest('hex'))
    expect(generated()).toContain("keys: ['lock'],\n  args: ['holder', 'ttl_ms'],")
  })

  it('expands nested includes, each only once', () => {
    const files = {
      'a.lua': `${header}-- @include one\n-- @include two\nreturn two\n`,
      'includes/one.lua': '-- The first.\nlocal one = 1\n',
      'includes/two.lua': '-- The second.\n-- @include one\nlocal two = one + 1\n',
    }
    embed(files)
    expect(generated()).toContain('`local one = 1\nlocal two = one + 1\nreturn two\n`')
  })

  it('replaces the constants of includes with their values', () => {
    embed({
      'a.lua': `${header}if a then return 'TTL' end\n-- @include one\nreturn TTL, TTL_MS\n`,
      'includes/one.lua': '-- The first.\nlocal TTL = 250\n',
    })
    expect(generated()).toContain("`if a then return '250' end\nreturn 250, TTL_MS\n`")
  })

  it('replaces the names of keys and arguments with their positions', () => {
    embed({
      'a.lua': `${header}return KEYS.lock, ARGV.ttl_ms\n`,
      'b.lua':
        '-- Calls a.\n-- KEYS: lock\n-- ARGV: ttl_ms, rest...\n-- @script a\nreturn args[a.ARGV.ttl_ms], ARGV.ttl_ms\n',
    })
    expect(generated()).toContain('`return KEYS[1], ARGV[2]\n`')
    expect(generated()).toContain('}return args[2], ARGV[1]\n`')
  })

  it('repeats an include whose first use was local to a block', async () => {
    const block = 'do\n  -- @include one\nend\n'
    embed({
      'a.lua': `${header}${block}-- @include one\n${block}`,
      'includes/one.lua': '-- The first.\nlocal one\n',
    })
    const { a } = await import(generatedFile())
    expect(a.source).toBe('do\nlocal one\nend\nlocal one\ndo\nend\n')
  })

  it('stores a shared include once, and still builds each script in full', async () => {
    const files = {
      'a.lua': `${header}-- @include two\nreturn two\n`,
      'b.lua': `${header}-- @include one\n-- @include two\nreturn -two\n`,
      'includes/one.lua': '-- The first.\nlocal one = 1\n',
      'includes/two.lua':
        "-- The second.\nlocal two = '`${\\\\'\n-- @include one\ntwo = two .. one\n",
    }
    embed(files)
    expect(generated().split('local two').length).toBe(2)
    const scripts: Readonly<Record<string, Script>> = await import(generatedFile())
    const [one, first, last] = ['local one = 1\n', "local two = '`${\\\\'\n", 'two = two .. one\n']
    expect(scripts['a']?.source).toBe(`${first}${one}${last}return two\n`)
    expect(scripts['b']?.source).toBe(`${one}${first}${last}return -two\n`)
    for (const { sha1, source } of Object.values(scripts)) {
      expect(sha1).toBe(createHash('sha1').update(source).digest('hex'))
    }
  })

  it('inserts a script with its own includes, and stores its text once', () => {
    const files = {
      'a.lua': `${header}-- @include one\nreturn one + 41\n`,
      'b.lua': `${header}-- @include one\nlocal function a()\n  -- @script a\nend\n`,
      'includes/one.lua': '-- The first.\nlocal one = 1\n',
    }
    embed(files)
    const source = 'local one = 1\nlocal function a()\nlocal one = 1\nreturn one + 41\nend\n'
    expect(generated()).toContain(createHash('sha1').update(source).digest('hex'))
    expect(generated().split('one + 41').length).toBe(2)
  })

  it('parses argument names that span several lines', () => {
    const long = '-- Does a thing.\n-- KEYS: lock\n-- ARGV: a,\n--   b,\n--   c...\n-- Returns 1.\n'
    embed({ 'a.lua': `${long}return 1\n` })
    expect(generated()).toContain("args: ['a', 'b', 'c...'],")
  })

  it('preserves backslashes, backticks and braces', () => {
    const line = "return '\\\\d`${x}'\n"
    embed({ 'a.lua': header + line })
    const literal = /source: (`(?:\\.|[^\\`])*`)/.exec(generated())?.[1]
    expect(literal).toBe("`return '\\\\\\\\d\\`\\${x}'\n`")
  })

  it.each([
    ['no sentence', { 'a.lua': '-- KEYS: a\n-- ARGV:\nreturn 1\n' }, 'begin with a comment'],
    ['no KEYS', { 'a.lua': '-- Does it.\n-- ARGV:\nreturn 1\n' }, 'one line "-- KEYS:'],
    ['no ARGV', { 'a.lua': '-- Does it.\n-- KEYS:\nreturn 1\n' }, 'one line "-- ARGV:'],
    ['a strange name', { 'a.lua': '-- Do.\n-- KEYS: a b\n-- ARGV:\n' }, 'is not a plain name'],
    ['an early repetition', { 'a.lua': '-- Do.\n-- KEYS: a..., b\n-- ARGV:\n' }, 'only the last'],
    ['a name twice', { 'a.lua': '-- Do.\n-- KEYS: a, a\n-- ARGV:\n' }, 'repeats a name'],
    ['an unnamed argument', { 'a.lua': `${header}return ARGV[3]\n` }, 'header names 2 ARGV'],
    ['an unknown name', { 'a.lua': `${header}return ARGV.ttl\n` }, 'ARGV.ttl is not in the header'],
    ['a long string', { 'a.lua': `${header}return [[\n-- x\n]]\n` }, '[[ ]] strings'],
    ['an unknown include', { 'a.lua': `${header}-- @include now\n` }, 'no include "now"'],
    ['an unknown script', { 'a.lua': `${header}-- @script b\n` }, 'no script "b"'],
    ['camelCase', { 'aB.lua': `${header}return 1\n` }, 'kebab-case'],
    [
      'a constant that two includes declare',
      { 'a.lua': header, 'includes/b.lua': 'local TTL = 1', 'includes/c.lua': 'local TTL = 2' },
      'another include declares TTL',
    ],
    ['no scripts', { 'a.txt': '' }, 'no .lua files'],
    [
      'an include cycle',
      { 'a.lua': `${header}-- @include b\n`, 'includes/b.lua': '-- B.\n-- @include b\n' },
      'cycle: b -> b',
    ],
    [
      'an unused include',
      { 'a.lua': `${header}return 1\n`, 'includes/b.lua': '-- B.\nlocal b = 1\n' },
      'includes b: delete it',
    ],
  ])('refuses %s', (_, files, message) => {
    expect(() => embed(files as Record<string, string>)).toThrow(message)
  })
})
