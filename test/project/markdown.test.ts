import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, it } from 'vitest'
import { findFiles } from '../../scripts/build/find-files.mjs'
import { allBlocks, codeOf, edit } from '../support/docs/blocks.mjs'
import { parseBlocks, withoutBlocks } from '../support/docs/fences.mjs'
import { excerpt, rowAt, sectionAt, sectionsOf, tableAt } from '../support/docs/prose.ts'
import { root } from '../support/package/packed.ts'

describe('the project', () => {
  it('gives each named block its own name, in camelCase', () => {
    const named = allBlocks().flatMap(({ name, place }) =>
      name === undefined ? [] : [{ name, place }],
    )
    expect(named.length).toBeGreaterThan(50)
    expect(named.filter(({ name }) => !/^[a-z][a-zA-Z]*$/.test(name))).toEqual([])
    for (const { name } of named) expect(() => codeOf(name)).not.toThrow()
  })

  it('has no other test that parses fences', () => {
    const files = findFiles(root, ['test/**/*.{ts,mjs}', 'src/**/*.test.ts'])
    const fence = /(\\?`){3}|~~~|[`~]\]?\{3/
    const found = files.filter((file) => fence.test(readFileSync(join(root, file), 'utf8')))
    expect(found.sort(), 'name the block, and use codeOf').toEqual([
      'test/project/markdown.test.ts',
      'test/support/docs/fences.mjs',
    ])
  })
})

describe('the parser', () => {
  it.each([
    ['at the margin', '```js name=first\na\n\n  b\n```'],
    ['in a list', '1. Step\n\n   ```js name=first\n   a\n\n     b\n   ```'],
    ['in a quotation', '> ```js name=first\n> a\n>\n>   b\n> ```'],
    ['between tildes', '~~~js title name=first\na\n\n  b\n~~~'],
    ['with CRLF', '```js name=first\r\na\r\n\r\n  b\r\n```\r\n'],
  ])('reads a block %s', (_, text) => {
    const expected = { language: 'js', name: 'first', code: 'a\n\n  b\n' }
    expect(parseBlocks(text, 'page.md')).toMatchObject([expected])
  })

  it('keeps shorter fences and quotation marks that belong to the code', () => {
    expect(parseBlocks('````\n```\n> a\n```\n````', 'page.md')).toMatchObject([
      { language: '', name: undefined, code: '```\n> a\n```\n' },
    ])
  })

  it('throws if a block is not closed', () => {
    expect(() => parseBlocks('Text\n```js\na', 'page.md')).toThrow('page.md:2 is not closed')
  })

  it('separates prose and headings from code', () => {
    const text = '# One\n```sh\n# comment\n```\n## Two\nText'
    expect(withoutBlocks(text, 'page.md')).toBe('# One\n\n\n\n## Two\nText')
    expect(sectionsOf('page.md', text)).toEqual([
      { heading: 'One', level: 1, text: '```sh\n# comment\n```\n' },
      { heading: 'Two', level: 2, text: 'Text\n' },
    ])
  })
})

describe('a lookup', () => {
  const blocks = [
    ...parseBlocks('```js name=twice\na\n```', 'one.md'),
    ...parseBlocks('```js name=once\nb\n```\n```js name=twice\nc\n```', 'two.md'),
  ]

  it('finds a block on any page', () => {
    expect(codeOf('once', blocks)).toBe('b\n')
  })

  it('throws for a missing or duplicate name', () => {
    expect(() => codeOf('on', blocks)).toThrow('No code block has name=on ')
    expect(() => codeOf('twice', blocks)).toThrow('name=twice: one.md:1, two.md:4')
  })

  it('throws for a missing section, table, row or phrase', () => {
    expect(() => sectionAt('README.md#absent')).toThrow('README.md#absent')
    expect(() => tableAt('CHANGELOG.md#changelog')).toThrow('has no table')
    expect(() => rowAt('docs/reference/cli.md#exit-codes', '256')).toThrow('no row for 256')
    expect(() => excerpt('text', /absent/)).toThrow('/absent/')
  })
})

describe('an edit', () => {
  it('replaces the first occurrence or all, in order and literally', () => {
    expect(edit('a a', { a: 'b', b: '$&' })).toBe('$& a')
    expect(edit('a a', { a: '$&' }, { all: true })).toBe('$& $&')
  })

  it('can repeat what a pattern matches', () => {
    expect(edit('a 12', [[/\d+/, '($&)']])).toBe('a (12)')
  })

  it('throws if its text is absent', () => {
    expect(() => edit('a', { b: 'c' })).toThrow('Cannot replace b')
    expect(() => edit('a', [[/\d/, 'c']])).toThrow('Cannot replace /\\d/')
  })
})
